story: Hosts that no tls entry names get the Secret of the Ingress that covers them, one label deep.
services: {demo/web: [10.0.0.1]}
certificates: {demo/stg: ["*.stg.x.io", stg.x.io]}
ingresses:
- name: demo/p
  tls: [{hosts: ["*.stg.x.io", stg.x.io], secretName: stg}]
  rules: [www.stg.x.io / Prefix web:80, stg.x.io / Prefix web:80, a.b.stg.x.io / Prefix web:80]
expect:
  hosts:
    stg.x.io: {owner: demo, certificates: [demo/stg], routes: [prefix / -> demo/web:80 (308 to https)]}
    www.stg.x.io: {owner: demo, certificates: [demo/stg], routes: [prefix / -> demo/web:80 (308 to https)]}
    a.b.stg.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80 (308 to https)]}
  findings: ["Ingress/demo/p Note CertificateDefault: spec.tls: ... a.b.stg.x.io"]
