services: {demo/a: [10.0.0.1], other/c: [10.0.0.3]}
certificates: {demo/site: [h.x.io, www.h.x.io, one.x.io]}
stories:
  Aliases from all Ingresses serve the whole host, including rejected routes:
    ingresses:
    - {name: demo/a, created: 1, annotations: {server-alias: one.x.io}, rules: [h.x.io / Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {server-alias: "*.y.io", server-snippet: x}, rules: [h.x.io /admin Prefix a:80]}
    expect:
      hosts:
        h.x.io: &whole {owner: demo, certificates: [], routes: [prefix /admin -> disabled, prefix / -> demo/a:80]}
        one.x.io: *whole
        "*.y.io": *whole
      findings: [Ingress/demo/b Warning Rejected]
  An alias has the certificate only if that covers it:
    ingresses:
    - {name: demo/a, annotations: {server-alias: "one.x.io, two.x.io"}, tls: [{secretName: site}], rules: [h.x.io / Prefix a:80]}
    expect:
      hosts:
        h.x.io: &secure {owner: demo, certificates: [demo/site], routes: [prefix / -> demo/a:80 (308 to https)]}
        one.x.io: *secure
        two.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/a:80]}
      findings: ["Ingress/demo/a Note CertificateDefault: ... two.x.io"]
  An alias yields to an older rule, wildcard or alias, but not to a newer rule:
    ingresses:
    - {name: other/old, created: 1, annotations: {server-alias: two.x.io}, rules: ["*.y.io"]}
    - {name: demo/a, created: 2, annotations: {server-alias: "one.x.io,two.x.io,a.y.io,kept.x.io"}, rules: [h.x.io]}
    - {name: other/rule, created: 1, rules: [one.x.io]}
    - {name: other/new, created: 3, rules: [kept.x.io]}
    expect:
      hosts: {h.x.io: &ours {owner: demo, certificates: []}, kept.x.io: *ours, one.x.io: &theirs {owner: other, certificates: []}, two.x.io: *theirs, "*.y.io": *theirs}
      findings:
      - "Ingress/demo/a Warning HostConflict: ... one.x.io is not routed to h.x.io: Ingress other/rule"
      - "Ingress/other/new Warning HostConflict: ... kept.x.io is not served: it belongs to namespace demo"
      - "Ingress/demo/a Warning HostConflict: ... two.x.io is not routed to h.x.io: Ingress other/old"
      - "Ingress/demo/a Warning HostConflict: ... a.y.io is not routed to h.x.io: it belongs to namespace other, because Ingress other/old"
  A www variant in spec.tls redirects with its certificate, stays claimed, and outlives an ACME solver:
    ingresses:
    - name: demo/a
      created: 1
      annotations: {from-to-www-redirect: "true"}
      tls: [{hosts: [h.x.io, www.h.x.io], secretName: site}]
      rules: [h.x.io / Prefix a:80]
    - {name: demo/solver, created: 2, rules: [www.h.x.io /.well-known/acme-challenge/t Exact a:80]}
    - {name: other/c, created: 2, rules: [www.h.x.io / Prefix c:80]}
    expect:
      hosts:
        h.x.io: *secure
        www.h.x.io: {owner: demo, certificates: [demo/site], routes: [exact /.well-known/acme-challenge/t -> demo/a:80, prefix / -> redirect]}
      actions:
        www.h.x.io prefix /: {action: {redirectTo: {status: 308, url: {origin: [scheme, {text: "://h.x.io"}, port], target: [target]}}}}
      findings: [Ingress/other/c Warning HostConflict]
  A www variant with a rule is a host, and a wildcard has no variant:
    ingresses:
    - {name: demo/a, annotations: {from-to-www-redirect: "true"}, rules: [www.h.x.io, "*.y.io"]}
    - {name: demo/b, rules: [h.x.io / Prefix a:80]}
    expect:
      actions: {h.x.io prefix /: {action: {redirectTo: null}}}
      findings: ["Ingress/demo/a Note HostConflict: ... demo/b", "Ingress/demo/a Warning AnnotationIgnored: ... exact host"]
