# Canaries, affinity and hashing. Random outcomes use enough requests to fail less than once in a billion runs.

- story: A canary applies to its host, not to every user of the Service.
  of: [bug 57 https://github.com/kubernetes/ingress-nginx/issues/4667]
  ingresses: {a: {at: h.test/ + h.test/other + other.test/}, b: {canary: true, canary-weight: 100}}
  requests: |
    / => b
    /other other.test/ => a

- story: The Service of a canary can have a host of its own, older or younger.
  of: [bug 58 https://github.com/kubernetes/ingress-nginx/issues/8004]
  ingresses: {a: {}, b: {at: b.test/}, c: {to: b, canary: true, canary-weight: 100}}
  each: [{created: 1}, {created: 99}]
  requests: / b.test/ => b

- story: A canary with the Service of its main Ingress has no effect and gets a finding.
  of: [bug 59 https://github.com/kubernetes/ingress-nginx/issues/3952]
  ingresses: {a: {}, b: {to: a, canary: true, canary-weight: 50}}
  requests: / | 10 times => a
  findings: [b CanaryUnused]

- story: Errors of the canary get the error page of the route.
  of: [bug 60 https://github.com/kubernetes/ingress-nginx/issues/9944]
  services: {errors: [errors]}
  ingresses: {a: {default-backend: errors, custom-http-errors: 500}, b: {canary: true, canary-weight: 100}}
  requests: "/ | tell-b: 500 => errors | errors got x-code: 500"

- story: A weight is a share of its total.
  of: [bug 61 https://github.com/kubernetes-sigs/ingress2gateway/issues/6]
  ingresses: {a: {}, b: {canary: true, canary-weight: 500, canary-weight-total: 1000}}
  requests: / | 40 times => a and b

- story: An Ingress with canary set to false is not a canary.
  of: [bug 62 https://github.com/kubernetes-sigs/ingress2gateway/issues/174]
  ingresses: {a: {canary: false}, b: {at: h.test/b, canary: false, canary-weight: 100}}
  requests: |
    / => a
    /b => b

# With an odd number of requests, taking turns cannot repeat the previous sequence.
- story: Each Ingress of a Service balances in its own way.
  of: [bug 63 https://github.com/kubernetes/ingress-nginx/issues/4043]
  services: {web: [one, two]}
  ingresses:
    a: {at: h.test/a, to: web, load-balance: round_robin}
    b: {at: h.test/b, to: web, upstream-hash-by: $http_x_user}
    c: {at: h.test/c, to: web, affinity: cookie}
  requests: |
    /a | 40 times => in turn | no set-cookie
    /b | X-User: <n> | 41 times => one and two | no set-cookie
    /b/x | X-User: <n> | 41 times => as before
    /c | 40 times => one and two
    /c | last cookie | 40 times => as before

- story: Round robin gives a busy endpoint its turn, and the default does not.
  services: {web: [one]}
  ingresses:
    a: {at: h.test/a, to: web, load-balance: round_robin}
    b: {at: h.test/b, to: web}
  requests: "/a | tell-one: silence => waits at one"
  then:
  - services: {web: [one, two]}
    requests: |
      /a | 10 times => in turn
      /b | 10 times => two

- story: One Ingress of a Service sends to its cluster IP, and another to its endpoints.
  of: [bug 64 https://github.com/kubernetes/ingress-nginx/issues/4024]
  ingresses: {a: {}, b: {at: h.test/b, to: a, service-upstream: true}}
  each: [{created: 1}, {created: 99}]
  requests: |
    / => a
    /b => cluster-ip

- story: Of two cookies with one name, that of the route counts.
  of: [bug 65 https://github.com/kubernetes/ingress-nginx/issues/14042]
  services: {a: [a1, a2], b: [b1, b2]}
  ingresses: {a: {at: h.test/path, affinity: cookie}, b: {at: h.test/path/sub, affinity: cookie}}
  requests: |
    /path | 40 times => a1 and a2
    /path/sub | all cookies | 40 times => b1 and b2
    /path/sub | all cookies | 40 times => as before

- story: A canary rule without paths is harmless.
  of: [hazard 4]
  ingresses: {a: {}, b: {at: h.test, canary: true, canary-weight: 100}}
  requests: / => a
  findings: [b CanaryUnused]

- story: The header decides before the cookie, and the cookie before the weight.
  of: [seed 1]
  ingresses: {a: {}, b: {canary: true, canary-by-header: X-Beta, canary-by-cookie: beta}}
  each: [{canary-weight: 0}, {canary-weight: 100}]
  requests: |
    / | X-Beta: always => b
    / | X-Beta: never => a
    / | X-Beta: always | Cookie: beta=never => b
    / | X-Beta: never | Cookie: beta=always => a
    / | X-Beta: other | Cookie: beta=always => b
    / | X-Beta: other | Cookie: x=1; beta=never => a
  then:
  - requests: "/ | X-Beta: other | Cookie: beta=other => a"
  - ingresses: {b: {canary-by-header-pattern: "v[0-9]"}}
    requests: |
      / | X-Beta: a-v1-b | Cookie: beta=never => b
      / | X-Beta: always => a
      / | X-Beta: never | Cookie: beta=always => b
  - ingresses: {b: {canary-by-header-value: gold}}
    requests: |
      / | X-Beta: gold | Cookie: beta=never => b
      / | X-Beta: v1 => a
  - ingresses: {b: {canary-weight: 100}}
    requests: "/ | X-Beta: never | Cookie: beta=other => b"

- story: Session affinity to the canary takes precedence unless disabled.
  of: [seed 1]
  ingresses: {a: {affinity: cookie}, b: {canary: true, canary-by-header: X-Beta, canary-weight: 50}}
  requests: |
    / | 40 times => a and b
    / | last cookie | 40 times => as before
    / | last cookie | X-Beta: never | 40 times => as before
  then:
  - ingresses: {b: {affinity-canary-behavior: legacy}}
    requests: "/ | last cookie | X-Beta: never | 40 times => a"

- story: A canary inherits the access control of its main Ingress and must be in the same namespace.
  ingresses:
    a: {auth-type: basic, auth-secret: users}
    b: {canary: true, canary-by-header: X-Beta}
    other/c: {created: 1, canary: true, canary-weight: 100}
  requests: |
    / | X-Beta: always => 401
    / | X-Beta: always | user ann:open => b
    / | user ann:open => a
  findings: [other/c CanaryUnused]

- story: Persistent sessions do not move when endpoints are added.
  services: {a: [one]}
  ingresses: {a: {affinity: cookie, affinity-mode: persistent}}
  requests: / | 40 times => one
  then:
  - {services: {a: [one, two]}, requests: / | last cookie | 40 times => one}
  - {services: {a: [two]}, requests: / | last cookie => two}

- story: Balanced sessions are redistributed to a new endpoint.
  services: {a: [one]}
  ingresses: {a: {affinity: cookie}}
  requests: / | 40 times => one
  then:
  - {services: {a: [one, two]}, requests: / | last cookie | 40 times => one and two}

- story: A failed attempt moves a session if so configured.
  services: {a: [one]}
  ingresses: {a: {affinity: cookie, affinity-mode: persistent, session-cookie-change-on-failure: true, proxy-next-upstream: http_503}}
  requests: / => one
  then:
  - services: {a: [one, two]}
    requests: |
      / | last cookie | tell-one: 503 => two
      / | last cookie => two

- story: The cookie has the configured attributes.
  ingresses:
    a:
      affinity: cookie
      session-cookie-name: route
      session-cookie-path: /app
      session-cookie-domain: h.test
      session-cookie-max-age: 600
      session-cookie-expires: 600
      session-cookie-samesite: Strict
      session-cookie-secure: true
  requests: |
    / => a | set-cookie: route=* | set-cookie: *; Path=/app* | set-cookie: *; Domain=h.test* | set-cookie: *; Max-Age=600*
      | set-cookie: *; Expires=*GMT* | set-cookie: *; SameSite=Strict* | set-cookie: *; Secure*
