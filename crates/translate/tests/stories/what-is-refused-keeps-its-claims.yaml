story: An Ingress with invalid access control is rejected, but keeps its host, and its paths return 503.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2], zz/t: [10.0.0.3]}
ingresses:
- name: demo/admin
  created: 1
  annotations: {nginx.ingress.kubernetes.io/auth-url: "http://localhost/"}
  rules: [h.x.io /admin Prefix a:80]
- {name: demo/open, created: 2, rules: [h.x.io / Prefix b:80]}
- {name: zz/t, created: 3, rules: [h.x.io /t Prefix t:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix /admin -> disabled, prefix / -> demo/b:80]}
  members: {"demo/b:80": ["10.0.0.2:8080"]}
  served: {Ingress/demo/admin: Refused, Ingress/demo/open: Full, Ingress/zz/t: Partly}
  findings:
  - "Ingress/demo/admin Warning Rejected: annotation auth-url: ... points back at the proxy"
  - "Ingress/zz/t Warning HostConflict: ... demo/admin"
