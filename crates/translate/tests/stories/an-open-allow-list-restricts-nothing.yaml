story: An ACME solver whose allow list covers all addresses is served and never redirected.
services: {demo/web: [10.0.0.1], demo/solver: [10.0.0.2]}
ingresses:
- {name: demo/site, created: 1, tls: [{hosts: [o.x.io], secretName: not-yet}], rules: [o.x.io / Prefix web:80]}
- name: demo/solver
  created: 2
  annotations: {nginx.ingress.kubernetes.io/whitelist-source-range: "0.0.0.0/0,::/0"}
  rules: [o.x.io /.well-known/acme-challenge/tok Exact solver:80]
expect:
  hosts:
    o.x.io:
      owner: demo
      certificates: []
      routes: [exact /.well-known/acme-challenge/tok -> demo/solver:80, prefix / -> demo/web:80 (308 to https)]
  served: {Ingress/demo/site: Full, Ingress/demo/solver: Full}
  findings: ["Ingress/demo/site Warning SecretMissing: spec.tls[0].secretName: ... demo/not-yet does not exist"]
