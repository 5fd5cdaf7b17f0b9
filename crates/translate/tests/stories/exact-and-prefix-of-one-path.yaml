story: Exact and Prefix of the same text are no duplicates; exact comes first.
services: {demo/s1: [10.0.0.1], demo/s2: [10.0.0.2]}
ingresses:
- {name: demo/one, rules: [foo.x.io /bar Prefix s1:80]}
- {name: demo/two, rules: [foo.x.io /bar Exact s2:80]}
expect:
  hosts:
    foo.x.io: {owner: demo, certificates: [], routes: [exact /bar -> demo/s2:80, prefix /bar -> demo/s1:80]}
  served: {Ingress/demo/one: Full, Ingress/demo/two: Full}
