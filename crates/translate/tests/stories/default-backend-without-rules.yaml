story: The oldest default backend without rules serves all unclaimed hosts.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2], other/c: [10.0.0.3]}
ingresses:
- {name: demo/a, created: 1, default: "a:80"}
- {name: demo/b, created: 2, default: "b:80"}
- {name: other/c, created: 3, rules: ["* /c Prefix c:80"]}
expect:
  hosts:
    "*": {owner: demo, certificates: [], routes: [prefix / -> demo/a:80, prefix / -> demo/b:80]}
  findings:
  - "Ingress/demo/b Warning PathConflict: spec.defaultBackend: ... demo/a"
  - "Ingress/other/c Warning HostConflict: ... the catch-all host is not served: it belongs to namespace demo"
