services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2]}
certificates: {demo/site: [h.x.io, g.x.io], demo/second: [h.x.io]}
secrets: {demo/ca: {ca.crt: CERTIFICATE}}
stories:
  Client certificates apply to the whole host and its aliases, and plain HTTP is closed except for ACME:
    ingresses:
    - {name: demo/a, created: 1, annotations: {server-alias: g.x.io}, rules: [h.x.io /a Prefix a:80], default: a:80}
    - {name: demo/b, created: 2, annotations: {auth-tls-secret: demo/ca}, rules: [h.x.io /b Prefix b:80]}
    - {name: demo/solver, created: 3, rules: [h.x.io /.well-known/acme-challenge/t Exact a:80]}
    expect:
      resources:
        host/tcp/443/h.x.io: &asks {tls: {terminate: {clientAuth: {caBundle: "...", verify: null}}}}
        host/tcp/443/g.x.io: *asks
      actions:
        h.x.io prefix /a: {tlsOnly: true}
        h.x.io prefix /: {tlsOnly: true}
        g.x.io prefix /b: {tlsOnly: true}
        h.x.io exact /.well-known/acme-challenge/t: {tlsOnly: null}
        "* prefix /": null
      findings: ["Ingress/demo/a Note ClientCertificates: ... demo/b", Ingress/demo/a Note DefaultBackendNotServed]
  A newer Ingress with conflicting settings is rejected on that host:
    ingresses:
    - {name: demo/a, created: 1, annotations: {auth-tls-secret: demo/ca}, rules: [h.x.io / Prefix a:80]}
    - {name: demo/b, created: 2, annotations: &lax {auth-tls-secret: demo/ca, auth-tls-verify-client: optional}, rules: [h.x.io /b Prefix b:80]}
    - {name: demo/c, created: 2, annotations: *lax, rules: [h.x.io /c Prefix b:80, g.x.io / Prefix b:80]}
    expect:
      resources: {host/tcp/443/h.x.io: *asks, fragment/Ingress/demo/b/h.x.io: disabled, fragment/Ingress/demo/c/h.x.io: disabled}
      actions: {g.x.io prefix /: {tlsOnly: null}}
      served: {Ingress/demo/a: Full, Ingress/demo/b: Refused, Ingress/demo/c: Partly}
      findings: ["Ingress/demo/b Warning Rejected: ... demo/a", "Ingress/demo/c Warning TlsModeConflict: ... demo/a"]
  Passthrough without its Service closes the host:
    ingresses:
    - {name: demo/a, created: 1, annotations: {ssl-passthrough: "true"}, rules: [h.x.io / Prefix gone:80]}
    - {name: demo/b, created: 2, rules: [h.x.io /b Prefix b:80]}
    expect:
      hosts: {h.x.io: {owner: demo, certificates: [], routes: [prefix /b -> disabled, prefix / -> 503]}}
      findings: [Ingress/demo/a Warning ServiceNotFound, "Ingress/demo/b Warning Rejected: ... demo/a"]
  An Ingress that is refused for something else still protects its host, be it the catch-all:
    ingresses:
    - {name: demo/a, created: 1, default: a:80}
    - {name: demo/b, created: 2, annotations: {auth-tls-secret: demo/ca, server-snippet: x}, rules: ["* /b Prefix b:80"]}
    expect:
      resources: {host/tcp/443/...: *asks}
      actions: {"* prefix /": {tlsOnly: true}}
      findings: [Ingress/demo/a Note ClientCertificates, Ingress/demo/b Warning Rejected]
  Passthrough goes to the backend of / behind all address lists, and refuses a younger protection:
    fleet: {blockedSourceRanges: [192.0.2.0/24]}
    ingresses:
    - {name: demo/a, created: 1, annotations: {ssl-passthrough: "true", allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io /api Prefix b:80, h.x.io / Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {auth-tls-secret: demo/ca}, rules: [h.x.io /b Prefix b:80]}
    expect:
      resources:
        host/tcp/443/h.x.io: {tls: {passthrough: {pool: demo/a/80/raw, policies: [demo/a/access]}}}
      findings: ["Ingress/demo/a Warning Passthrough: ... /api", "Ingress/demo/b Warning Rejected: ... ssl-passthrough of Ingress demo/a"]
  Rejected passthrough never falls back to TLS termination:
    ingresses:
    - {name: demo/a, created: 1, annotations: {denylist-source-range: 10.0.0.0/8}, rules: [h.x.io /a Prefix a:80]}
    - {name: demo/late, created: 2, annotations: &pass {ssl-passthrough: "true"}, rules: [h.x.io / Prefix b:80]}
    - {name: demo/hostless, annotations: *pass, default: b:80}
    - {name: demo/gone, annotations: *pass, rules: [g.x.io / Prefix gone:80, g.x.io /b Prefix b:80]}
    expect:
      hosts:
        "*": {owner: demo, certificates: [], routes: [prefix / -> disabled]}
        g.x.io: {owner: demo, certificates: [], routes: [prefix /b -> 503, prefix / -> 503]}
        h.x.io: {owner: demo, certificates: [], routes: [prefix /a -> demo/a:80, prefix / -> disabled]}
      findings:
      - "Ingress/demo/late Warning Rejected: ... demo/a"
      - "Ingress/demo/hostless Warning Rejected: ... named host"
      - Ingress/demo/gone Warning ServiceNotFound
      - Ingress/demo/gone Warning Passthrough
  A name in spec.tls brings no TLS to the rules of another Ingress:
    ingresses:
    - {name: demo/a, created: 1, tls: [{hosts: [h.x.io, g.x.io], secretName: site}], rules: [h.x.io]}
    - {name: demo/b, created: 2, rules: [g.x.io / Prefix b:80]}
    expect:
      hosts:
        g.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/b:80]}
        h.x.io: {owner: demo, certificates: [demo/site]}
      findings: ["Ingress/demo/a Warning CertificateConflict: ... g.x.io"]
  Two Secrets for one host are offered in their order:
    ingresses:
    - {name: demo/a, tls: [{hosts: [h.x.io], secretName: site}, {hosts: [h.x.io], secretName: second}], rules: [h.x.io]}
    expect:
      hosts: {h.x.io: {owner: demo, certificates: [demo/site, demo/second]}}
      findings: ["Ingress/demo/a Note CertificateConflict: ... demo/site"]
