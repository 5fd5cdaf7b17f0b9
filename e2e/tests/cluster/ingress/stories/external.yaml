# External authentication.

- story: An error page that returns 200 does not allow a denied request.
  of: [bug 17 https://github.com/kubernetes/kubernetes/issues/136679]
  fleet: {ingress: {defaults: {customHTTPErrors: [401, 403, 500]}}, defaultBackend: {serviceName: errors}}
  services: {scalws/errors: [errors]}
  ingresses: {a: {auth-url: "http://<auth>/"}}
  requests: |
    / | tell-auth: 401 => 401
    / | tell-auth: 403 => 403
    / | tell-auth: 500 => 500
    / | tell-a: 403 => errors

- story: An unreachable, failing or misbehaving authentication service fails closed.
  of: [bug 37 https://github.com/jcmoraisjr/haproxy-ingress/issues/838]
  ingresses:
    a: {auth-url: "http://<auth>/"}
    b: {at: h.test/b, auth-url: "http://<dead>/"}
    c: {at: h.test/c, auth-url: "http://gone.shop.svc.cluster.local/"}
    d: {at: h.test/d, auth-url: "https://<auth>/"}
  requests: |
    / | tell-auth: 204 => a
    / | tell-auth: 302 => 500
    / | tell-auth: 404 => 500
    / | tell-auth: hang up => 500
    /b /c /d => 500

- story: Identity headers come only from the authentication service.
  of: [bug 41 https://github.com/traefik/ingress-nginx-migration]
  fleet: {headers: {allowUnderscores: true}}
  ingresses: {a: {auth-url: "http://<auth>/", auth-response-headers: X-User}}
  requests: |
    / | X-User: root | tell-auth: X-User: ann => a | a got x-user: ann
    / | X-User: root | X_User: root => a | a got no x-user | a got no x_user
    / | Connection: X-User | tell-auth: X-User: ann | tell-auth: X-Else: 1 => a | a got x-user: ann | a got no x-else

- story: The service receives the original method and URL, and no body.
  of: [bug 52 https://github.com/oauth2-proxy/oauth2-proxy/issues/735]
  ingresses: {a: {auth-url: "http://<auth>/check"}}
  requests: |
    http://h.test/x?y=1 | PUT | body 10 | X-Original-Method: OPTIONS | X-Original-URL: /open | Cookie: s=1 => a | a got @bytes: 10
      | auth got /check | auth got @method: GET | auth got @bytes: 0 | auth got cookie: s=1 | auth got x-real-ip: 192.0.2.1
      | auth got x-original-method: PUT | auth got x-original-url: http://h.test/x?y=1 | auth got x-auth-request-redirect: /x?y=1

- story: A cached response is reused only for its key, and only if its status has a duration.
  ingresses: {a: {auth-url: "http://<auth>/", auth-cache-key: $http_x_key, auth-cache-duration: 200 5m}}
  requests: |
    / | X-Key: one => a
    / | X-Key: one | tell-auth: 401 => a
    / | X-Key: two | tell-auth: 401 => 401
    / | X-Key: two => a

- story: ConfigMap changes take effect.
  of: [bug 80 https://github.com/kubernetes/ingress-nginx/issues/14103, hazard 7, seed 3]
  ingresses: {a: {auth-url: "http://<auth>/", auth-proxy-set-headers: shop/more}}
  configMaps: {more: {X-Tenant: one}}
  requests: "/ => a | auth got x-tenant: one | a got no x-tenant"
  then:
  - {configMaps: {more: {X-Tenant: hunter2}}, requests: "/ => a | auth got x-tenant: hunter2", unsaid: [hunter2]}
  - {configMaps: {more: missing}, requests: / => 503, findings: [a Rejected*more]}
  - {configMaps: {more: {X-Tenant: three}}, requests: "/ => a | auth got x-tenant: three"}

- story: The URL of the service may have escapes and an expression in its query.
  of: [bug 92 https://github.com/IvanJosipovic/OIDC-Guard/issues/354]
  ingresses: {a: {auth-url: "http://<auth>/auth?groups=a%2Cb&mail=(x|y).+&at=$host"}}
  requests: / => a | auth got /auth?groups=a%2Cb&mail=(x|y).+&at=h.test

- story: Each header of a list arrives under its own name, with spaces in the list and on a kept connection too.
  of: [bug 100 https://github.com/traefik/traefik/issues/12943, hazard 15]
  ingresses: {a: {auth-url: "http://<auth>/", auth-response-headers: "X-A, X-B", auth-keepalive: 10}}
  requests: "/ | tell-auth: X-A: 1 | tell-auth: X-B: 2 | 2 times => a | a got x-a: 1 | a got x-b: 2"

- story: A 401 redirects to the sign-in page with the return URL, and a 403 does not.
  ingresses:
    a: {auth-url: "http://<auth>/", auth-signin: "https://sso.test/start"}
    b: {at: h.test/b, auth-url: "http://<auth>/", auth-signin: "https://sso.test/start?x=1", auth-signin-redirect-param: back}
  requests: |
    http://h.test/x?y=1&z | tell-auth: 401 => 302 | location: https://sso.test/start?rd=http://h.test%2Fx%3Fy%3D1%26z
    http://h.test/b | tell-auth: 401 => 302 | location: https://sso.test/start?x=1&back=http://h.test%2Fb
    / | tell-auth: 403 => 403

- story: The authentication request and the forwarding of its cookies are configurable.
  ingresses:
    a: {auth-url: "http://<auth>/"}
    b: {at: h.test/b, auth-url: "http://<auth>/", auth-method: POST, auth-request-redirect: /home, auth-always-set-cookie: true}
  requests: |
    / | tell-auth: Set-Cookie: s=1 => a | set-cookie: s=1
    / | tell-auth: Set-Cookie: s=1 | tell-a: 404 => 404 by a | no set-cookie
    /b | tell-auth: Set-Cookie: s=1 | tell-b: 404 => 404 by b | set-cookie: s=1
    /b => b | auth got @method: POST | auth got x-auth-request-redirect: /home

- story: The service may be another Ingress of the host, as oauth2-proxy is set up.
  ingresses:
    a: {tls: true, auth-url: "https://$host/oauth2/auth", auth-signin: "https://$host/oauth2/start?rd=$escaped_request_uri"}
    auth: {at: h.test/oauth2}
  requests: |
    https://h.test/x | tell-auth: 401 => 302 | location: https://h.test/oauth2/start?rd=%2Fx
    https://h.test/x | tell-auth: 202 => a | auth got /oauth2/auth
  then:
  # The authentication request would now reach the protected backend, which returns 200.
  - {ingresses: {auth: missing}, requests: "https://h.test/x => 500"}

- story: Authentication requests and mirrors reach another namespace only if the fleet allows it.
  fleet: {tenancy: {subrequestTargets: null}}
  services: {sso/login: [auth]}
  ingresses:
    a: {auth-url: "http://login.sso.svc.cluster.local:8000/"}
    b: {at: h.test/b, auth-url: "http://<auth>/"}
  requests: / /b => 503
  findings: [a Rejected*sso/login*subrequestTargets, b Rejected*subrequestTargets]
  then:
  - fleet: {tenancy: {subrequestTargets: [sso/login]}}
    requests: |
      / | tell-auth: 401 => 401
      / => a
      /b => 503
    findings: [b Rejected*subrequestTargets]

- story: A namespace can opt out of global authentication only if the fleet allows it.
  fleet: {globalAuth: {url: "http://<auth>/"}}
  ingresses: {a: {}, b: {at: h.test/b, enable-global-auth: false}}
  requests: "/ /b | tell-auth: 401 => 401"
  findings: [b AnnotationIgnored*globalAuthOptOut]
  then:
  - fleet: {tenancy: {globalAuthOptOut: [shop]}}
    requests: |
      / | tell-auth: 401 => 401
      /b => b | auth got nothing

- story: The service receives the client certificate and the routed host.
  ingresses: {a: {tls: true, auth-tls-secret: ca, auth-url: "http://<auth>/"}}
  requests: |
    https://h.test/ | as bob => a | auth got ssl-client-cert: -----BEGIN%20CERTIFICATE-----%0A*
    https://H.Test/ | as bob => a | auth got x-forwarded-host: h.test
