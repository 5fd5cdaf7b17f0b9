story: An older wildcard of another namespace covers the hosts beneath it, one label deep; a younger one takes nothing away.
services: {own/w: [10.0.0.1], other/x: [10.0.0.2]}
ingresses:
- {name: own/wild, created: 2, rules: ["*.x.io / Prefix w:80"]}
- {name: other/late, created: 3, rules: [late.x.io / Prefix x:80]}
- {name: other/early, created: 1, rules: [early.x.io / Prefix x:80]}
- {name: other/deep, created: 3, rules: [a.b.x.io / Prefix x:80]}
expect:
  hosts:
    "*.x.io": {owner: own, certificates: [], routes: [prefix / -> own/w:80]}
    a.b.x.io: {owner: other, certificates: [], routes: [prefix / -> other/x:80]}
    early.x.io: {owner: other, certificates: [], routes: [prefix / -> other/x:80]}
  findings: ["Ingress/other/late Warning HostConflict: ... claims *.x.io, which covers it"]
