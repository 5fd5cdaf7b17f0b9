# Certificates, aliases, classes and host ownership.

- story: A missing Secret affects only its host. A new certificate is served immediately.
  of: [bug 66 https://github.com/kubernetes/ingress-nginx/issues/3834, seed 3]
  secrets: {a: missing}
  ingresses: {a: {tls: true}, b: {at: b.test/, tls: true}}
  requests: |
    https://h.test/ => a | @certificate: default
    http://h.test/ => 308
    https://b.test/ => b | @certificate: b
  findings: [a SecretMissing]
  then:
  - {secrets: {a: [h.test]}, requests: "https://h.test/ => a | @certificate: a"}
  - {secrets: {a: [CN=renewed, h.test]}, requests: "https://h.test/ => a | @certificate: renewed"}

- story: Another namespace shares the certificate of a host only if the fleet allows it.
  of: [bug 67 https://github.com/kubernetes/ingress-nginx/issues/2730]
  ingresses: {a: {tls: true}, other/b: {at: h.test/b}}
  requests: https://h.test/b => a
  findings: [other/b HostConflict]
  then:
  - fleet: {tenancy: {crossNamespacePaths: true}}
    requests: "https://h.test/b => b | @certificate: a"

- story: A Secret without hosts is for the hosts that it covers.
  of: [bug 68 https://github.com/kubernetes/ingress-nginx/issues/1641]
  secrets: {wild: ["*.h.test"]}
  ingresses: {a: {at: a.h.test/, with: {spec: {tls: [{hosts: [a.h.test]}, {secretName: wild}]}}}}
  requests: "https://a.h.test/ => a | @certificate: wild"

- story: A common name covers nothing.
  of: [bug 69 https://github.com/kubernetes/ingress-nginx/issues/7349]
  secrets: {a: [CN=*.h.test, b.h.test]}
  ingresses: {a: {at: a.h.test/, tls: true}}
  requests: "https://a.h.test/ => a | @certificate: default"
  findings: [a CertificateMismatch*a.h.test]

- story: The first of two Secrets for a host is served, with a finding.
  of: [bug 76 https://github.com/projectcontour/contour/issues/3467]
  secrets: {one: [h.test], another: [h.test]}
  ingresses: {a: {with: {spec: {tls: [{hosts: [h.test], secretName: one}, {hosts: [h.test], secretName: another}]}}}}
  requests: "https://h.test/ => a | @certificate: one"
  findings: [a Normal CertificateConflict*shop/one]

- story: Naming a host under tls does not give TLS to the Ingress that has its rule.
  of: [bug 77 https://github.com/projectcontour/contour/issues/3460]
  secrets: {both: [h.test, b.test]}
  ingresses: {a: {with: {spec: {tls: [{hosts: [h.test, b.test], secretName: both}]}}}, b: {at: b.test/}}
  requests: |
    http://h.test/ => 308
    b.test/ => b
  findings: [a CertificateConflict*b.test]

- story: Four missing Secrets block none of twenty Ingresses.
  of: [bug 78 https://github.com/projectcontour/contour/issues/517]
  secrets: {a: missing, b: ["*.h.test"]}
  ingresses: {a: {at: a<n>.h.test/, tls: true, copies: 4}, b: {at: b<n>.h.test/, tls: true, copies: 16}}
  requests: |
    https://a0.h.test/ https://a3.h.test/ => a | @certificate: default
    https://b0.h.test/ https://b15.h.test/ => b | @certificate: b
  findings: [a* SecretMissing]

- story: The oldest namespace owns a host, and the next takes over when it leaves.
  of: [bug 79 https://github.com/projectcontour/contour/issues/853]
  ingresses: {a: {tls: true}, other/b: {tls: true}}
  requests: "https://h.test/ => a | @certificate: a"
  findings: [other/b HostConflict]
  then:
  - {ingresses: {a: missing}, requests: "https://h.test/ => b | @certificate: b"}

- story: An alias has the certificate that covers it from the first request on. An expression is no alias.
  of: [bug 81 https://github.com/kubernetes/ingress-nginx/issues/4388]
  secrets: {a: [h.test, alias.test, "*.alias.test"]}
  ingresses: {a: {tls: true, server-alias: "alias.test, *.alias.test"}}
  requests: "https://alias.test/ https://x.alias.test/ => a | @certificate: a"
  then:
  - ingresses: {a: {server-alias: ~^alias}}
    requests: |
      https://h.test/ => 503
      alias.test/ => 404
    findings: [a Rejected*server-alias]

- story: The aliases of all Ingresses of a host count, but none takes an older host away.
  of: [bug 82 https://github.com/kubernetes/ingress-nginx/issues/3394]
  ingresses: {a: {server-alias: one.test}, b: {at: h.test/b, server-alias: "two.test, older.test"}, other/c: {at: older.test/, created: 1}}
  requests: |
    one.test/ two.test/ => a
    one.test/b two.test/b => b
    older.test/b => c
  findings: [b HostConflict*older.test]
  then:
  - {ingresses: {other/c: missing}, requests: older.test/b => b}
  - {ingresses: {other/c: {at: older.test/, created: 50}}, requests: older.test/b => b, findings: [other/c HostConflict*shop/b]}

- story: A duplicate path is admitted and the oldest Ingress of our class wins, so a path can move.
  of: [bug 83 https://github.com/kubernetes/ingress-nginx/issues/7759]
  fleet: {tenancy: {crossNamespacePaths: true}}
  ingresses:
    a: {at: h.test/x}
    b: {at: h.test/b + h.test/x}
    c: {at: h.test/x, created: 1, with: {spec: {ingressClassName: foreign}}}
    other/d: {at: h.test/d + h.test/x}
  requests: |
    /x => a
    /b => b
    /d => d
  findings: [b PathConflict*shop/a, other/d PathConflict*shop/a]
  then:
  - {ingresses: {a: {at: h.test/a}}, requests: /x => b, findings: [other/d PathConflict*shop/b]}

- story: A rule without a host is not taken for one of the host before it.
  of: [bug 84 https://github.com/kubernetes/ingress-nginx/issues/13162]
  ingresses: {a: {at: h.test/x}, b: {at: h.test/b + /x}}
  requests: |
    /x => a
    /b unknown.test/x => b

- story: The class field takes precedence over the annotation.
  of: [bug 85 https://github.com/kubernetes/ingress-nginx/issues/7850]
  ingresses:
    a: {at: h.test/a, kubernetes.io/ingress.class: foreign}
    b: {at: h.test/b, kubernetes.io/ingress.class: nginx, classless: true}
    c: {at: h.test/c, kubernetes.io/ingress.class: foreign, classless: true}
    d: {at: h.test/d, kubernetes.io/ingress.class: nginx, with: {spec: {ingressClassName: foreign}}}
  requests: |
    /a => a
    /b => b
    /c /d => 404

- story: Among Ingresses created in the same second, the first by name wins in any arrival order.
  of: [hazard 11, seed 4]
  ingresses:
    a: {created: 5, tls: true, server-alias: alias.test}
    z: {created: 5, at: h.test/ + ~h.test/z+, use-regex: true}
  inAnyOrder: true
  requests: https://h.test/ https://alias.test/ => a
  findings: [z PathConflict]

- story: Among namespaces whose Ingresses have the same age and arrive together, the first by name wins.
  of: [hazard 11]
  ingresses:
    then/b: {created: 5, at: tie.test/ + b.test/, server-alias: alias.tie.test}
    a: {created: 5, at: tie.test/, server-alias: alias.tie.test}
  requests: tie.test/ alias.tie.test/ => a
  findings: [then/b HostConflict]

- story: Age decides before the name.
  of: [seed 4]
  ingresses: {a: {created: 2, at: h.test/ + h.test/a}, z: {created: 1}}
  inAnyOrder: true
  requests: / => z
  findings: [a PathConflict*shop/z]

- story: A wildcard is one label, and an exact host comes before it.
  ingresses: {a: {at: "*.h.test/", tls: true}, b: {at: b.h.test/, tls: true}}
  requests: |
    https://x.h.test/ => a | @certificate: a
    https://b.h.test/ => b | @certificate: b
    https://x.y.h.test/ https://h.test/ => 404 | @certificate: default

- story: Passthrough TLS terminates at the backend, and the allow list applies.
  tcpOnly: true
  ingresses: {a: {ssl-passthrough: true, allowlist-source-range: 192.0.2.1}, b: {at: b.test/, tls: true}}
  requests: |
    https://h.test/ | as bob => a | @certificate: pod | a got @certificate: bob | a got no x-real-ip
    https://h.test/ | from 192.0.2.2 => no response
    https://h.test/ | sni b.test => 421
    https://b.test/ => b | @certificate: b

- story: A namespace over its budget loses its newest Ingress, whose hosts return 503. Other namespaces are unaffected.
  fleet: {tenancy: {budget: {namespaceBytes: 14336}}}
  ingresses: {a: {}, b: {at: h.test/b + b.test/}, other/c: {at: c.test/}}
  requests: |
    / => a
    /b b.test/ => 503
    c.test/ => c
  findings: [b BudgetExceeded*budget, b Rejected]
  then:
  - {fleet: {tenancy: {budget: {namespaceBytes: 65536}}}, requests: /b b.test/ => b}
