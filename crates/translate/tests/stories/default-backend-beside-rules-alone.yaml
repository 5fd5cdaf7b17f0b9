story: Without another catch-all, the default backend of an Ingress with rules serves all hosts; paths take precedence.
services: {demo/a: [10.0.0.1], demo/d: [10.0.0.2]}
ingresses:
- {name: demo/a, rules: [h.x.io / Prefix a:80], default: "d:80"}
expect:
  hosts:
    "*": {owner: demo, certificates: [], routes: [prefix / -> demo/d:80]}
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/a:80, prefix / -> demo/d:80]}
