services: {demo/a: [10.0.0.1], other/c: [10.0.0.3]}
stories:
  Next to rules, it serves only their hosts and leaves unknown hosts to others:
    ingresses:
    - {name: demo/a, created: 1, annotations: &office {allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io], default: a:80}
    - {name: other/c, created: 2, rules: [g.x.io], default: c:80}
    expect:
      hosts:
        "*": &other {owner: other, certificates: [], routes: [prefix / -> other/c:80]}
        g.x.io: *other
        h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/a:80]}
      findings: ["Ingress/demo/a Warning DefaultBackendNotServed: spec.defaultBackend ... add the path /"]
  Without rules, it serves nothing but keeps the catch-all:
    ingresses: [{name: demo/a, annotations: *office, default: a:80}]
    expect:
      hosts: {"*": {owner: demo, certificates: []}}
      findings: ["Ingress/demo/a Warning DefaultBackendNotServed: spec.defaultBackend ... still claims the catch-all"]
  Next to the path /, it is unused:
    ingresses: [{name: demo/a, annotations: *office, rules: [h.x.io / Prefix a:80], default: a:80}]
    expect:
      findings: ["Ingress/demo/a Warning DefaultBackendNotServed: spec.defaultBackend ... which is unused"]
