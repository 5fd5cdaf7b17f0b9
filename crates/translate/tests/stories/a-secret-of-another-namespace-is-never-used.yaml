story: Secrets are looked up in the namespace of the Ingress alone.
services: {demo/web: [10.0.0.1]}
certificates: {other/site: [h.x.io]}
ingresses:
- {name: demo/p, tls: [{hosts: [h.x.io], secretName: site}], rules: [h.x.io / Prefix web:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80 (308 to https)]}
  findings: ["Ingress/demo/p Warning SecretMissing: ... Secret demo/site"]
