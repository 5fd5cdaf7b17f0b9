story: A canary takes some requests of one route of its namespace, and nothing else.
services: {demo/main: [10.0.0.1], demo/next: [10.0.0.2], other/next: [10.0.0.3]}
stories:
  the split belongs to the route, not the Service, and is part of the main fragment:
    ingresses:
    - &canary {name: demo/canary, created: 1, annotations: {canary: true, canary-weight: 1, canary-weight-total: 1000}, rules: [h.x.io /a/ Prefix next:80]}
    - &main {name: demo/main, created: 5, rules: [h.x.io /a Prefix main:80, h.x.io /a Exact main:80, i.x.io /a Prefix main:80]}
    - {name: demo/preview, annotations: {canary: false}, rules: [j.x.io / Prefix next:80]}
    expect:
      actions:
        h.x.io prefix /a: &split {action: {forward: {options: {canary: {pool: demo/next/80/, rule: {weight: 1, total: 1000}}}}}}
        h.x.io exact /a: &whole {action: {forward: {options: null}}}
        i.x.io prefix /a: *whole
        j.x.io prefix /: *whole
      served: {Ingress/demo/canary: Full, Ingress/demo/main: Full, Ingress/demo/preview: Full}
      needs: {Ingress/demo/canary: [host/..., host/..., fragment/Ingress/demo/main/h.x.io, pool/demo/next/80/]}
  without a main it claims nothing:
    ingresses: [*canary, {name: demo/bare, annotations: {canary: true}, rules: [h.x.io]}]
    expect:
      hosts: {}
      members: {}
      served: {Ingress/demo/canary: Partly, Ingress/demo/bare: Partly}
      findings: [Ingress/demo/canary Warning CanaryUnused ... h.x.io, Ingress/demo/bare Warning CanaryUnused ... no path]
  an older one of another namespace gets neither host nor requests:
    ingresses: [{name: other/canary, created: 1, annotations: {canary: true}, rules: [h.x.io /a Prefix next:80]}, *main]
    expect: {actions: {h.x.io prefix /a: *whole}, findings: [Ingress/other/canary Warning CanaryUnused ... namespace other]}
  the oldest counts:
    ingresses: [*main, {name: demo/b, created: 2, annotations: {canary: true}, rules: [h.x.io /a Prefix next:80]}, *canary]
    expect: {actions: {h.x.io prefix /a: *split}, findings: [Ingress/demo/b Warning CanaryUnused ... demo/canary]}
  it belongs to the main that has the path:
    ingresses: [*canary, {name: demo/late, created: 9, rules: [h.x.io /a Prefix main:80]}, *main]
    expect:
      resources: {fragment/Ingress/demo/late/h.x.io: {actions: [*whole]}}
      actions: {h.x.io prefix /a: *split}
      findings: [Ingress/demo/late Warning PathConflict]
  the same Service:
    ingresses: [*main, {name: demo/b, annotations: {canary: true}, rules: [h.x.io /a Prefix main:http]}]
    expect: {actions: {h.x.io prefix /a: *whole}, findings: [Ingress/demo/b Warning CanaryUnused ... same Service]}
  refused and broken ones leave the main as it is:
    ingresses:
    - *main
    - {name: demo/b, annotations: {canary: true}, rules: [h.x.io /a Prefix none:80]}
    - {name: demo/c, annotations: {canary: true, server-snippet: x}, rules: [h.x.io /a Prefix next:80]}
    - {name: demo/d, annotations: {canary: true, allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io /a Prefix next:80]}
    expect:
      actions: {h.x.io prefix /a: *whole}
      served: {Ingress/demo/main: Full, Ingress/demo/b: Partly, Ingress/demo/c: Refused, Ingress/demo/d: Refused}
      findings:
      - Ingress/demo/b Warning ServiceNotFound ... the canary receives no requests
      - Ingress/demo/c Warning Rejected ... the canary receives no requests
      - Ingress/demo/d Warning Rejected ... access control
  the same allow list is not the same where the main has a way around it:
    ingresses:
    - {name: demo/main, annotations: {allowlist-source-range: 10.0.0.0/8, auth-url: "http://auth.x.io/", satisfy: any}, rules: [h.x.io /a Prefix main:80]}
    - {name: demo/b, annotations: {canary: true, allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io /a Prefix next:80]}
    expect: {actions: {h.x.io prefix /a: *whole}, findings: [Ingress/demo/b Warning Rejected ... access control]}
  the same controls are not the same where the main needs only one of them:
    ingresses:
    - {name: demo/main, annotations: {allowlist-source-range: 10.0.0.0/8, auth-url: "http://auth.x.io/", satisfy: any}, rules: [h.x.io /a Prefix main:80]}
    - {name: demo/b, annotations: {canary: true, allowlist-source-range: 10.0.0.0/8, auth-url: "http://auth.x.io/"}, rules: [h.x.io /a Prefix next:80]}
    - {name: demo/c, annotations: {canary: true, auth-url: "http://auth.x.io/", satisfy: any}, rules: [h.x.io /a Prefix next:80]}
    expect:
      actions: {h.x.io prefix /a: *whole}
      findings: [Ingress/demo/b Warning Rejected ... access control, Ingress/demo/c Warning Rejected ... access control]
  a refused main is not served by its canary:
    ingresses: [*canary, {name: demo/main, annotations: {auth-type: basic, auth-secret: none}, rules: [h.x.io /a Prefix main:80]}]
    expect:
      actions: {h.x.io prefix /a: disabled}
      findings: [Ingress/demo/main Warning Rejected, Ingress/demo/canary Warning CanaryUnused]
  it outlives the Service of the main:
    ingresses: [*canary, {name: demo/main, rules: [h.x.io /a Prefix none:80]}]
    expect: {actions: {h.x.io prefix /a: *split}, findings: [Ingress/demo/main Warning ServiceNotFound]}
  all settings except load balancing come from the main Ingress:
    ingresses:
    - name: demo/main
      annotations: {rewrite-target: /$1, backend-protocol: GRPC, allowlist-source-range: 10.0.0.0/8, auth-url: "http://auth.x.io/"}
      rules: ['h.x.io /a\d/(.*) ImplementationSpecific main:80']
    - name: demo/b
      annotations: {canary: true, load-balance: round_robin, proxy-read-timeout: 9, allowlist-source-range: 10.0.0.0/8}
      rules: ['h.x.io /a\d/(.*) ImplementationSpecific next:80']
    expect:
      actions:
        h.x.io ...:
          policies: [demo/main/access]
          action: {forward: {timeouts: null, options: {balancing: null, canary: {pool: demo/next/80/h2, balancing: roundRobin}}}}
  the affinity of the main holds at the canary too:
    ingresses: [{name: demo/main, annotations: {affinity: cookie}, rules: [h.x.io /a Prefix main:80]}, *canary]
    expect: {actions: {h.x.io ...: {action: {forward: {options: {canary: {balancing: {cookie: {path: /a}}}}}}}}}
  an alias has the canary of its host:
    ingresses: [{name: demo/main, annotations: {server-alias: alias.x.io}, rules: [h.x.io /a Prefix main:80]}, *canary]
    expect: {actions: {alias.x.io prefix /a: *split}}
  default backends:
    ingresses:
    - {name: demo/main, default: "main:80"}
    - {name: demo/b, annotations: {canary: true, canary-weight: 1, canary-weight-total: 1000}, default: "next:80"}
    expect: {actions: {"* prefix /": *split}}
