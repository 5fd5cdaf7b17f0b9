# Headers in both directions, and CORS.

- story: Forwarded scheme, host and port are trusted from the same peers as the address.
  of: [bug 44 https://github.com/kubernetes/ingress-nginx/issues/9163]
  fleet: {forwarded: {trustedProxies: [10.8.0.0/16]}}
  ingresses: {a: {}}
  requests: |
    http://h.test/ | X-Forwarded-Host: x.test | X-Forwarded-Proto: https | X-Forwarded-Port: 1 | X_Forwarded_For: 10.9.0.1 => a
      | a got x-forwarded-host: h.test | a got x-forwarded-proto: http | a got x-forwarded-port: 80 | a got no x_forwarded_for
    / | from 10.8.0.1 | X-Forwarded-Host: x.test | X-Forwarded-Proto: https | X-Forwarded-Port: 1 => a
      | a got x-forwarded-host: x.test | a got x-forwarded-proto: https | a got x-forwarded-port: 1

- story: Only a real preflight skips authentication, and not for a denied client.
  of: [bug 51 https://github.com/kubernetes/ingress-nginx/issues/8964, hazard 6]
  ingresses: {a: {enable-cors: true, cors-allow-origin: "https://app.test", auth-type: basic, auth-secret: users, denylist-source-range: 10.9.9.9}}
  requests: |
    / | OPTIONS | Origin: https://app.test | Access-Control-Request-Method: PUT => 204 | access-control-allow-origin: https://app.test
    / | OPTIONS | Origin: https://app.test | Access-Control-Request-Method: PUT | from 10.9.9.9 => 403
    / | OPTIONS | Origin: https://evil.test | Access-Control-Request-Method: PUT => 401 | no access-control-allow-origin
    / | OPTIONS | Origin: https://app.test => 401

- story: Response headers must be valid and come from the same namespace.
  of: [bug 54 https://github.com/traefik/traefik/issues/12621]
  fleet: {tenancy: {allowedResponseHeaders: [X-Team]}}
  configMaps: {other/more: {X-Team: theirs}, split: {X-Team: "x\r\nSet-Cookie: y"}}
  each: [{custom-headers: other/more}, {custom-headers: split}]
  requests: / => 503 | no x-team
  findings: [b Rejected*custom-headers]

- story: A header that the fleet does not allow is named.
  of: [bug 55 https://github.com/kubernetes/ingress-nginx/issues/12287]
  configMaps: {more: {x-team: ours}}
  ingresses: {a: {custom-headers: shop/more}, b: {at: h.test/b}}
  requests: / => 503
  findings: [a Rejected*x-team]
  then:
  - fleet: {tenancy: {allowedResponseHeaders: [X-Team]}}
    requests: |
      / | tell-a: X-Team: theirs => a | x-team: ours
      /b => b | no x-team

- story: An origin may have any scheme, and a mistake in the list grants no access.
  of: [bug 94 https://github.com/kubernetes/ingress-nginx/issues/7112]
  ingresses: {a: {enable-cors: true, cors-allow-origin: "capacitor://localhost, https://*.app.test"}}
  requests: |
    / | Origin: capacitor://localhost => a | access-control-allow-origin: capacitor://localhost | vary: *rigin*
    / | Origin: https://x.app.test => a | access-control-allow-origin: https://x.app.test
    / | Origin: https://x.y.app.test => a | no access-control-allow-origin
    / | Origin: https://x.app.test.evil.test => a | no access-control-allow-origin
  then:
  - ingresses: {a: {cors-allow-origin: app.test}}
    requests: "/ | Origin: https://app.test => a | no access-control-allow-origin"
    findings: [a AnnotationInvalid*cors-allow-origin]

- story: Both proxy and backend errors have CORS headers.
  of: [bug 95 https://github.com/kubernetes/ingress-nginx/issues/1679]
  services: {errors: [errors]}
  ingresses: {a: {enable-cors: true, default-backend: errors, custom-http-errors: 404, denylist-source-range: 10.9.9.9}}
  requests: |
    / | Origin: https://app.test | tell-a: 500 => 500 by a | access-control-allow-origin: *
    / | Origin: https://app.test | tell-a: 404 => errors | access-control-allow-origin: *
    / | Origin: https://app.test | tell-a: hang up => 502 after a | access-control-allow-origin: *
    / | Origin: https://app.test | from 10.9.9.9 => 403 | access-control-allow-origin: *

- story: CORS has the defaults of ingress-nginx, and each can be changed.
  of: [bug 96 https://github.com/traefik/traefik/commits/master/pkg/provider/kubernetes/ingress-nginx, seed 9]
  ingresses:
    a: {enable-cors: true}
    b: {at: h.test/b, enable-cors: true, cors-allow-methods: PUT, cors-allow-headers: X-A, cors-expose-headers: X-B, cors-allow-credentials: false, cors-max-age: 5}
  requests: |
    / | OPTIONS | Origin: https://app.test | Access-Control-Request-Method: PUT => 204 | access-control-allow-origin: *
      | access-control-max-age: 1728000 | access-control-allow-credentials: true | no access-control-expose-headers
      | access-control-allow-methods: GET, PUT, POST, DELETE, PATCH, OPTIONS
      | access-control-allow-headers: DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization
    /b | OPTIONS | Origin: https://app.test | Access-Control-Request-Method: PUT => 204 | access-control-max-age: 5
      | access-control-allow-methods: PUT | access-control-allow-headers: X-A | no access-control-allow-credentials
    /b | Origin: https://app.test => b | access-control-expose-headers: X-B

- story: The backend gets the configured Host, and its cookies are rewritten for the public host.
  ingresses:
    a: {upstream-vhost: $service_name.$namespace.svc, proxy-cookie-domain: a.shop.svc h.test, proxy-cookie-path: /inner/ /}
    b: {at: h.test/b, to: a}
  requests: |
    / | tell-a: Set-Cookie: s=1; Domain=a.shop.svc; Path=/inner/x => a | set-cookie: s=1; Domain=h.test; Path=/x
      | a got host: a.shop.svc | a got x-forwarded-host: h.test
    /b => a | a got host: h.test
