story: A host listed only in spec.tls is claimed; rules without a host and the default backend apply to it.
services: {demo/web: [10.0.0.1], other/x: [10.0.0.2]}
certificates: {demo/site: [h.x.io, only.x.io]}
ingresses:
- name: demo/p
  created: 1
  tls: [{hosts: [h.x.io], secretName: site}]
  rules: ["* /app Prefix web:80"]
- name: demo/q
  created: 1
  tls: [{hosts: [only.x.io], secretName: site}]
  rules: [named.x.io / Prefix web:80]
- {name: other/x, created: 2, rules: [only.x.io / Prefix x:80]}
expect:
  hosts:
    "*": {owner: demo, certificates: [], routes: [prefix /app -> demo/web:80]}
    h.x.io: {owner: demo, certificates: [demo/site], routes: [prefix /app -> demo/web:80 (308 to https)]}
    named.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80 (308 to https)]}
    only.x.io: {owner: demo, certificates: [demo/site]}
  findings:
  - "Ingress/demo/q Note CertificateDefault: ... named.x.io"
  - "Ingress/other/x Warning HostConflict: spec.rules[0].host: ... demo/q"
