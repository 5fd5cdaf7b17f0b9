story: A path given twice in one Ingress goes to the first.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2]}
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix a:80, h.x.io / Prefix b:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/a:80, prefix / -> demo/b:80]}
  served: {Ingress/demo/p: Partly}
  findings: ["Ingress/demo/p Warning PathConflict: spec.rules[1].http.paths[0]: ... defined twice"]
