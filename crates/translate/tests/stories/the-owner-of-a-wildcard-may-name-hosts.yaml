story: A wildcard's namespace wins any host under it against other namespaces whose claims are newer than the wildcard.
services: {own/w: [10.0.0.1], own/e: [10.0.0.2], other/x: [10.0.0.3]}
ingresses:
- {name: own/wild, created: 1, rules: ["*.x.io / Prefix w:80"]}
- {name: other/x, created: 2, rules: [a.x.io / Prefix x:80]}
- {name: own/exact, created: 3, rules: [a.x.io /e Prefix e:80]}
expect:
  hosts:
    "*.x.io": {owner: own, certificates: [], routes: [prefix / -> own/w:80]}
    a.x.io: {owner: own, certificates: [], routes: [prefix /e -> own/e:80]}
  findings: ["Ingress/other/x Warning HostConflict: ... belongs to namespace own"]
