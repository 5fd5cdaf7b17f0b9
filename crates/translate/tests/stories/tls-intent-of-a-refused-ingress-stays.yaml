story: Rejecting an Ingress never weakens its host; its redirect and certificate remain.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2]}
certificates: {demo/site: [h.x.io]}
ingresses:
- name: demo/secure
  created: 1
  annotations: {nginx.ingress.kubernetes.io/auth-type: basic}
  tls: [{hosts: [h.x.io], secretName: site}]
  rules: [h.x.io /a Prefix a:80]
- {name: demo/open, created: 2, rules: [h.x.io /b Prefix b:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [demo/site], routes: [prefix /a -> disabled, prefix /b -> demo/b:80 (308 to https)]}
  findings: ["Ingress/demo/secure Warning Rejected"]
