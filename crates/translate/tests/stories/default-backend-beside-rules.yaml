story: The default backend of an Ingress with rules serves unmatched paths of its hosts, and yields to an explicit catch-all.
services: {demo/a: [10.0.0.1], demo/d: [10.0.0.2], other/c: [10.0.0.3]}
ingresses:
- {name: demo/a, created: 1, rules: [h.x.io /a Prefix a:80, bare.x.io], default: "d:80"}
- {name: other/c, created: 2, default: "c:80"}
expect:
  hosts:
    "*": {owner: other, certificates: [], routes: [prefix / -> other/c:80]}
    bare.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/d:80]}
    h.x.io: {owner: demo, certificates: [], routes: [prefix /a -> demo/a:80, prefix / -> demo/d:80]}
  served: {Ingress/demo/a: Full, Ingress/other/c: Full}
  findings: ["Ingress/demo/a Note HostConflict: spec.defaultBackend: ... Ingress other/c"]
