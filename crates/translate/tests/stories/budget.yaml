services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2], other/c: [10.0.0.3]}
stories:
  An Ingress over the budget keeps its hosts and aliases, and what still fits is served:
    fleet: {tenancy: {budget: {namespaceBytes: 20480}}}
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
      findings:
      - "Ingress/demo/b Warning BudgetExceeded: ... costs 33 KiB, which puts namespace demo 23 KiB over its budget of 20 KiB"
      - "Ingress/demo/b Warning Rejected: ... exceeds a budget"
      - Ingress/other/c Warning HostConflict
  A namespace may have a budget of its own, and its oldest objects come first:
    fleet: {tenancy: {budget: {namespaceBytes: 1024, namespaces: {demo: 10240}}}}
    ingresses:
    - {name: demo/a, created: 2, rules: [h.x.io /a Prefix a:80]}
    - {name: demo/b, created: 1, rules: [h.x.io /b Prefix b:80]}
    expect:
      findings: ["Ingress/demo/a Warning BudgetExceeded: ... 6 KiB over its budget of 10 KiB", Ingress/demo/a Warning Rejected]
  A canary counts, and the endpoints of a rejected Ingress are not sent:
    fleet: {tenancy: {budget: {namespaceBytes: 10240}}}
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /a Prefix a:80]}
    - {name: demo/d, created: 3, annotations: {canary: "true", canary-weight: "10"}, rules: [h.x.io /a Prefix b:80]}
    expect:
      members: {"demo/a:80": ["10.0.0.1:8080"]}
      findings: [Ingress/demo/d Warning BudgetExceeded, Ingress/demo/d Warning Rejected]
