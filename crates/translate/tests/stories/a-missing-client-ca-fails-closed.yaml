story: If the Secret of auth-tls-secret is missing, newer Ingresses on the host fail closed and older ones keep serving.
services: {demo/web: [10.0.0.1]}
ingresses:
- {name: demo/a, created: 1, rules: [h.x.io /aaa Prefix web:80]}
- {name: demo/b, created: 2, annotations: {nginx.ingress.kubernetes.io/auth-tls-secret: gone}, rules: [h.x.io /bb Prefix web:80]}
- {name: demo/c, created: 3, rules: [h.x.io /c Prefix web:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix /aaa -> demo/web:80, prefix /bb -> disabled, prefix /c -> disabled]}
  findings:
  - "Ingress/demo/a Warning ClientCertificates: ... demo/b"
  - "Ingress/demo/b Warning Rejected"
  - "Ingress/demo/c Warning Rejected: ... demo/b"
