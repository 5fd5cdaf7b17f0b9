story: Where nobody asks for all hosts, the default backend beside rules gets them; a path of the host comes before it.
services: {demo/a: [10.0.0.1], demo/d: [10.0.0.2]}
ingresses:
- {name: demo/a, rules: [h.x.io / Prefix a:80], default: "d:80"}
expect:
  hosts:
    "*": {owner: demo, certificates: [], routes: [prefix / -> demo/d:80]}
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/a:80, prefix / -> demo/d:80]}
