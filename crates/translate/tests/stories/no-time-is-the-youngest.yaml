story: An Ingress without a creation time is new, so it takes nothing from one that has a time, whatever its name.
services: {zz/old: [10.0.0.1], aa/thief: [10.0.0.2]}
ingresses:
- {name: zz/old, created: 5, rules: [h.x.io / Prefix old:80]}
- {name: aa/thief, rules: [h.x.io / Prefix thief:80]}
expect:
  hosts:
    h.x.io: {owner: zz, certificates: [], routes: [prefix / -> zz/old:80]}
  served: {Ingress/zz/old: Full, Ingress/aa/thief: Partly}
  findings:
  - "Ingress/aa/thief Warning HostConflict: spec.rules[0].host: ... Ingress zz/old"
