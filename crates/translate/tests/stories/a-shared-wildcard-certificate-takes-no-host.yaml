story: A wildcard in spec.tls of an Ingress with rules claims nothing, and a name there does not shadow a wildcard rule.
services: {a/web: [10.0.0.1], b/web: [10.0.0.2]}
certificates: {a/star: ["*.x.io", "*.y.io"], b/star: ["*.x.io"]}
ingresses:
- {name: a/p, created: 1, tls: [{hosts: ["*.x.io"], secretName: star}], rules: [a.x.io / Prefix web:80]}
- {name: b/p, created: 2, tls: [{hosts: ["*.x.io"], secretName: star}], rules: [b.x.io / Prefix web:80]}
- {name: a/q, created: 3, tls: [{hosts: [one.y.io], secretName: star}], rules: ["*.y.io / Prefix web:80"]}
expect:
  hosts:
    "*.y.io": {owner: a, certificates: [a/star], routes: [prefix / -> a/web:80 (308 to https)]}
    a.x.io: {owner: a, certificates: [a/star], routes: [prefix / -> a/web:80 (308 to https)]}
    b.x.io: {owner: b, certificates: [b/star], routes: [prefix / -> b/web:80 (308 to https)]}
