# Addresses, passwords and limits.

- story: Basic authentication fails closed when its Secret is missing or invalid.
  of: [bug 34 https://github.com/kubernetes/ingress-nginx/issues/16, seed 3]
  ingresses: {a: {}, b: {at: h.test/b, auth-type: basic, auth-secret: staff}}
  requests: &closed |
    /b => 503
    /b | user ann:open => 503
    / => a
  findings: [b Rejected*staff]
  then:
  - &there
    secrets: {staff: {auth: "ann:$apr1$salt$.GqjPUFN/bZBc8acjwZ.4/"}}
    requests: |
      /b => 401
      /b | user ann:open => b
  - {secrets: {staff: {auth: null, other: x}}, requests: *closed, findings: [b Rejected*staff]}
  - {secrets: {staff: missing}, requests: *closed, findings: [b Rejected*staff]}
  - *there
  - secrets: {staff: {auth: "ann:{SHA}AAAAAAAAAAAAAAAAAAAAAAAAAAA="}}
    requests: /b | user ann:open => 401
    unsaid: [GqjPUFN]

- story: Invalid authentication settings fail closed.
  of: [bug 35 https://github.com/jcmoraisjr/haproxy-ingress/issues/1491]
  secrets: {keyless: {users: x}}
  ingresses: {a: {}, b: {at: h.test/b, auth-type: basic}}
  each: [{auth-secret: keyless}, {}, {auth-type: digest, auth-secret: users}, {auth-type: null, auth-secrets: users}]
  requests: *closed
  findings: [b Rejected*auth-]

- story: A cross-namespace Secret reference rejects the whole Ingress.
  of: [bug 38 https://github.com/traefik/traefik/issues/13323]
  ingresses: {other/a: {at: h.test/a + a.test/, default: rest, auth-type: basic, auth-secret: shop/users}}
  requests: /a /elsewhere a.test/ | user ann:open => 503
  findings: [other/a Rejected*another namespace]

- story: A default backend is protected like the paths, and then serves no unknown host.
  of: [bug 39 https://github.com/traefik/traefik/issues/13575]
  fleet: {tenancy: {allowedResponseHeaders: [X-Frame-Options]}}
  configMaps: {more: {X-Frame-Options: DENY}}
  ingresses:
    a: {at: h.test/a, default: rest, auth-type: basic, auth-secret: users, custom-headers: more}
    b: {at: "", default: all, auth-type: basic, auth-secret: users}
    c: {at: c.test/c, default: rest, tls: true, auth-tls-secret: ca}
  requests: |
    /elsewhere => 401
    unknown.test/ => 404
    /elsewhere | user ann:open => rest | x-frame-options: DENY
    unknown.test/ | user ann:open => 404
    https://c.test/elsewhere => 400
    https://c.test/elsewhere | as bob => rest
  findings: [a DefaultBackendNotServed, b DefaultBackendNotServed, c DefaultBackendNotServed]

- story: Only trusted proxies can set the client address.
  of: [bug 43 https://github.com/kubernetes/ingress-nginx/issues/1000]
  fleet: {forwarded: {trustedProxies: [10.8.0.0/16]}}
  ingresses: {a: {whitelist-source-range: 10.9.0.0/16}}
  requests: |
    / | X-Forwarded-For: 10.9.0.1 | X-Real-IP: 10.9.0.1 => 403
    / | from 10.8.0.1 | X-Forwarded-For: 10.9.0.1, 192.0.2.1 => 403
    / | from 10.8.0.1 | X-Forwarded-For: 10.9.0.1, 10.8.0.2 => a | a got x-real-ip: 10.9.0.1
    / | from 10.9.0.1 => a

- story: All combinations of address, password and satisfy. The deny list takes precedence.
  of: [bug 50 https://github.com/kubernetes/ingress-nginx/issues/7354, seed 1]
  ingresses:
    a: {at: h.test/all, allowlist-source-range: 10.9.0.0/16, auth-type: basic, auth-secret: users}
    b: {at: h.test/any, allowlist-source-range: 10.9.0.0/16, auth-type: basic, auth-secret: users, satisfy: any, denylist-source-range: 10.9.9.9}
  requests: |
    /all => 403
    /all | user ann:open => 403
    /all | from 10.9.0.1 => 401
    /all | from 10.9.0.1 | user ann:wrong => 401
    /all | from 10.9.0.1 | user ann:open => a
    /any => 401
    /any | user ann:wrong => 401
    /any | user ann:open => b
    /any | from 10.9.0.1 => b
    /any | from 10.9.0.1 | user ann:wrong => b
    /any | from 10.9.0.1 | user ann:open => b
    /any | from 10.9.9.9 | user ann:open => 403

- story: Every hash format authenticates, and the password does not reach the backend.
  secrets:
    staff:
      bcrypt: $2y$04$abcdefghijklmnopqrstuu5cldSTjqTa.nw4QeJC5.F6G/ueChgIa
      md5: $1$salt$poT54lz6gSpivHvv6jHtE/
      sha256: $5$salt$MAzCb8agVQohO4.bXCH321t9vubIqkDr7Rk.2wkYqw1
      sha512: $6$salt$xsC1leUt9Dnl03MPInPjJyuWjoE1RPMoRGW8Tqgh0ljN6iZP.bsZIzrUpiq4XJ9f7WbUonZPkyxVWmSy7obr7.
  ingresses: {a: {auth-type: basic, auth-secret: shop/staff, auth-secret-type: auth-map, auth-realm: "Ann's shop!"}}
  requests: |
    / => 401 | www-authenticate: Basic realm="Ann's shop!"*
    / | user bcrypt:open => a | a got no authorization
    / | user md5:open => a
    / | user sha256:open => a
    / | user sha512:open => a
    / | user bcrypt:wrong => 401
    / | user nobody:open => 401

- story: A mistake in access control fails closed; the previous unprotected version is not kept.
  of: [hazard 1]
  secrets: {leaf: [h.test]}
  ingresses: {a: {}, b: {at: h.test/b}}
  requests: /b => b
  then:
  - each:
    - {auth-url: "http://<auth>/", auth-always-set-cookie: "yes"}
    - {auth-url: "http://<auth>/", auth-request-redirect: "/a;b"}
    - {auth-secret: users}
    - {whitelist-source-range: ""}
    - {whitelist-source-ranges: 10.9.0.0/16}
    requests: *closed
    findings: [b Rejected]
  - {each: [{auth-tls-secret: leaf}], requests: / /b => 503, findings: [b Rejected*ca.crt, a Rejected*shop/b]}
  # These two cannot open anything here: nothing is cached, and a backend is verified without a Secret too.
  - each: [{auth-url: "http://<auth>/", auth-cache-duration: "5m;"}]
    requests: "/b | tell-auth: 401 => 401"
    findings: [b AnnotationIgnored*auth-cache-duration]
  - each: [{backend-protocol: HTTPS, proxy-ssl-verify: "on"}]
    requests: /b => 502
    findings: [b BackendCAMissing]

- story: Only Ingress paths at or below the ACME path are exempt, and the fleet can disable the exemption.
  of: [hazard 12]
  ingresses:
    a: {at: h.test/ + h.test/.well-known/acme-challenge/t + h.test/.well-known/acme-challenge-app, tls: true, auth-type: basic, auth-secret: users}
  requests: |
    /.well-known/acme-challenge/t => a
    /.well-known/acme-challenge/t | POST => 401
    /.well-known/acme-challenge/t/admin /.well-known/acme-challenge/t?admin => 401
    http://h.test/.well-known/acme-challenge-app http://h.test/.well-known/acme-challenge/t/../../../x => 308
    https://h.test/.well-known/acme-challenge-app https://h.test/.well-known/acme-challenge/other => 401
  then:
  - fleet: {noAuthPaths: []}
    requests: /.well-known/acme-challenge/t => 401

- story: A rate limit applies per address across all paths of its Ingress, and to no other Ingress.
  ingresses:
    a: {at: h.test/a + a.test/, limit-rpm: 1, limit-burst-multiplier: 2, limit-allowlist: 10.9.0.0/16}
    b: {at: h.test/b, limit-rps: 1, limit-burst-multiplier: 1, limit-whitelist: 10.9.0.0/16}
    c: {}
  requests: |
    /a | 5 times => 3 x a, 2 x 503
    a.test/ => 503
    /a | from 192.0.2.2 => a
    /a | from 10.9.0.1 | 10 times => a
    /b | 30 times => b and 503
    /b | from 10.9.0.1 | 30 times => b
    / | 10 times => c
  then:
  - ingresses: {c: {at: h.test/c}}
    requests: /a => 503

- story: Concurrent requests are limited per address, and the fleet sets the status.
  fleet: {ingress: {limitStatusCode: 429}}
  ingresses: {a: {limit-connections: 1}}
  requests: |
    / | from 192.0.2.7 | tell-a: silence => waits at a
    / | from 192.0.2.7 => 429
    / => a
