story: A host without TLS inherits it from a wildcard in the same namespace, with a note, but never from another namespace.
services: {demo/web: [10.0.0.1], other/web: [10.0.0.2]}
certificates: {demo/star: ["*.x.io"]}
ingresses:
- {name: other/early, created: 1, rules: [early.x.io / Prefix web:80]}
- {name: demo/wild, created: 2, tls: [{hosts: ["*.x.io"], secretName: star}], rules: ["*.x.io / Prefix web:80"]}
- {name: demo/m, created: 3, rules: [m.x.io / Prefix web:80]}
expect:
  hosts:
    "*.x.io": {owner: demo, certificates: [demo/star], routes: [prefix / -> demo/web:80 (308 to https)]}
    early.x.io: {owner: other, certificates: [], routes: [prefix / -> other/web:80]}
    m.x.io: {owner: demo, certificates: [demo/star], routes: [prefix / -> demo/web:80 (308 to https)]}
  findings: ["Ingress/demo/m Note RedirectedToHttps: ... *.x.io has TLS"]
