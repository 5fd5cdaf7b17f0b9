story: Within a namespace the oldest Ingress wins a path; another namespace gets nothing on the host.
services: {demo/old: [10.0.0.1], demo/new: [10.0.0.2], zz/thief: [10.0.0.3]}
ingresses:
- {name: demo/new, created: 2, rules: [h.x.io / Prefix new:80]}
- {name: demo/old, created: 1, rules: [h.x.io / Prefix old:80]}
- {name: zz/a, created: 3, rules: [h.x.io / Prefix thief:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/old:80, prefix / -> demo/new:80]}
  served: {Ingress/demo/new: Partly, Ingress/demo/old: Full, Ingress/zz/a: Partly}
  findings:
  - "Ingress/demo/new Warning PathConflict: spec.rules[0].http.paths[0]: ... taken by Ingress demo/old"
  - "Ingress/zz/a Warning HostConflict: spec.rules[0].host: ... Ingress demo/old"
