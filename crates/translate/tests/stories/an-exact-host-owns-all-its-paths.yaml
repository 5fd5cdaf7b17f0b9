story: Wildcard and exact host are two hosts; the exact one has all its paths, also those that it does not define.
services: {demo/wild: [10.0.0.1], demo/bar: [10.0.0.2]}
ingresses:
- {name: demo/w, rules: ["*.foo.x.io / Prefix wild:80"]}
- {name: demo/b, rules: [bar.foo.x.io /api Prefix bar:80]}
expect:
  hosts:
    "*.foo.x.io": {owner: demo, certificates: [], routes: [prefix / -> demo/wild:80]}
    bar.foo.x.io: {owner: demo, certificates: [], routes: [prefix /api -> demo/bar:80]}
