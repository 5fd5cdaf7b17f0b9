story: If the Secret of auth-tls-secret is missing, every Ingress on the host returns 503, even if a newer one has a valid CA.
services: {demo/web: [10.0.0.1]}
secrets: {demo/ca: {ca.crt: CERTIFICATE}}
ingresses:
- {name: demo/a, created: 1, rules: [h.x.io /aaa Prefix web:80]}
- {name: demo/b, created: 2, annotations: {nginx.ingress.kubernetes.io/auth-tls-secret: gone}, rules: [h.x.io /bb Prefix web:80]}
- {name: demo/c, created: 3, annotations: {auth-tls-secret: ca}, rules: [h.x.io /c Prefix web:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix /aaa -> disabled, prefix /bb -> disabled, prefix /c -> disabled]}
  findings:
  - "Ingress/demo/a Warning Rejected: ... demo/b"
  - "Ingress/demo/b Warning Rejected"
  - "Ingress/demo/c Warning Rejected: ... demo/b"
