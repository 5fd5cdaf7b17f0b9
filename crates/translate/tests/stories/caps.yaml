services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2], other/c: [10.0.0.3]}
stories:
  An Ingress over its cap keeps its hosts and aliases, and what still fits is served:
    fleet: {tenancy: {caps: {hosts: 2}}}
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io / Prefix a:80, "*.y.io"]}
    - {name: demo/b, created: 2, annotations: {server-alias: more.x.io}, rules: [h.x.io /admin Prefix b:80, g.x.io / Prefix b:80, in.y.io / Prefix b:80]}
    - {name: demo/fits, created: 3, rules: [h.x.io /f Prefix a:80]}
    - {name: other/c, created: 4, rules: [g.x.io / Prefix c:80]}
    expect:
      hosts:
        "*.y.io": {owner: demo, certificates: []}
        in.y.io: {owner: demo, certificates: [], routes: [prefix / -> disabled]}
        g.x.io: &closed {owner: demo, certificates: [], routes: [prefix / -> disabled]}
        more.x.io: *closed
        h.x.io: {owner: demo, certificates: [], routes: [prefix /admin -> disabled, prefix /f -> demo/a:80, prefix / -> demo/a:80]}
      findings: ["Ingress/demo/b Warning CapExceeded: ... hosts: 2", "Ingress/demo/b Warning Rejected: ... above its cap", Ingress/other/c Warning HostConflict]
  Routes count once for each alias, and a namespace may have caps of its own:
    fleet: {tenancy: {caps: {routes: 1}, namespaceCaps: {demo: {routes: 2}}}}
    ingresses:
    - {name: demo/a, created: 2, rules: [h.x.io /a Prefix a:80]}
    - {name: demo/b, created: 1, annotations: {server-alias: g.x.io}, rules: [h.x.io /b Prefix b:80]}
    expect:
      findings: ["Ingress/demo/a Warning CapExceeded: ... routes: 2", Ingress/demo/a Warning Rejected]
  A pool counts once, and again for another protocol or a canary:
    fleet: {tenancy: {caps: {pools: 1}}}
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /a Prefix a:80]}
    - {name: demo/b, created: 2, rules: [h.x.io /b Prefix a:80]}
    - {name: demo/c, created: 3, annotations: {backend-protocol: GRPC}, rules: [h.x.io /c Prefix a:80]}
    - {name: demo/d, created: 3, annotations: {canary: "true", canary-weight: "10"}, rules: [h.x.io /a Prefix b:80]}
    expect:
      members: {"demo/a:80": ["10.0.0.1:8080"]}
      findings: ["Ingress/demo/c Warning CapExceeded: ... pools: 1", Ingress/demo/c Warning Rejected, Ingress/demo/d Warning CapExceeded, Ingress/demo/d Warning Rejected]
  A ConfigMap counts once:
    fleet: {tenancy: {caps: {configMapBytes: 15}, allowedResponseHeaders: [x-a]}}
    configMaps: {demo/one: {x-a: abcdefg}, demo/two: {x-a: abcdefg}}
    ingresses:
    - {name: demo/a, created: 1, annotations: {custom-headers: demo/one}, rules: [h.x.io /a Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {custom-headers: demo/one}, rules: [h.x.io /b Prefix a:80]}
    - {name: demo/c, created: 3, annotations: {custom-headers: demo/two}, rules: [h.x.io /c Prefix a:80]}
    expect:
      findings: ["Ingress/demo/c Warning CapExceeded: ... configMapBytes: 15", Ingress/demo/c Warning Rejected]
