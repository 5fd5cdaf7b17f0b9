# Redirects of the proxy, and those of backends.

- story: Backend redirects are rewritten by prefix. Capture groups are reported as unsupported.
  of: [bug 28 https://github.com/kubernetes/ingress-nginx/issues/12917]
  ingresses: {a: {proxy-redirect-from: "http://inner/", proxy-redirect-to: "https://$host/app/"}}
  requests: |
    / | tell-a: 302 | tell-a: Location: http://inner/x => 302 by a | location: https://h.test/app/x
    / | tell-a: Refresh: 1; url=http://inner/x => a | refresh: 1; url=https://h.test/app/x
  then:
  - ingresses: {a: {proxy-redirect-from: /, proxy-redirect-to: /$1/$2/}}
    requests: "/ | tell-a: Location: /x => a | location: /x"
    findings: [a AnnotationInvalid*proxy-redirect-to]

- story: An unusual port on the www alias does not reach a protected backend.
  of: [bug 42 https://github.com/traefik/ingress-nginx-migration/pull/36]
  ingresses: {a: {from-to-www-redirect: true, auth-type: basic, auth-secret: users}}
  requests: |
    http://www.h.test/x => 308 | location: http://h.test/x
    www.h.test:x/ => 400
    www.h.test:/ => 308 or 400
    / => 401

- story: A denied client is sent to https, but does not learn where a protected redirect leads.
  of: [bug 45 https://github.com/kubernetes/ingress-nginx/issues/4662, hazard 6]
  ingresses: {a: {tls: true, whitelist-source-range: 10.9.0.0/16, permanent-redirect: "https://inner.test/"}}
  requests: |
    http://h.test/ => 308 | location: https://h.test/
    https://h.test/ => 403 | no location
    https://h.test/x | from 10.9.0.1 => 301 | location: https://inner.test/

- story: The HTTPS redirect comes before the password challenge.
  of: [bug 53 https://github.com/haproxytech/kubernetes-ingress/issues/807]
  ingresses: {a: {tls: true, auth-type: basic, auth-secret: users}}
  requests: |
    http://h.test/ => 308 | no www-authenticate
    https://h.test/ => 401

- story: Client-supplied headers cannot bypass the redirect.
  of: [bug 56 https://github.com/traefik/ingress-nginx-migration]
  ingresses: {a: {force-ssl-redirect: true}}
  requests: "http://h.test/ | X-Forwarded-Proto: https | X-Forwarded-Scheme: https | Forwarded: proto=https => 308"

- story: A host under a wildcard with TLS is redirected too, with a finding.
  of: [bug 70 https://github.com/kubernetes/ingress-nginx/issues/6057]
  ingresses: {a: {at: "*.h.test/", tls: true}, b: {at: m.h.test/}}
  requests: |
    http://m.h.test/ => 308
    https://m.h.test/ => b | @certificate: a
  findings: [b Normal RedirectedToHttps]

- story: Each Ingress of a host decides about its own redirect.
  of: [bug 71 https://github.com/kubernetes/ingress-nginx/issues/737]
  ingresses: {a: {tls: true}, b: {at: h.test/b, ssl-redirect: false}, c: {at: h.test/c}, d: {at: /}}
  requests: |
    http://h.test/ http://h.test/c => 308
    /b https://h.test/b => b
    other.test/ => d

- story: Behind a TLS-terminating load balancer, the redirect applies, with a note, until the fleet trusts the balancer.
  of: [bug 72 https://github.com/kubernetes/ingress-nginx/issues/1957]
  ingresses: {a: {force-ssl-redirect: true}}
  requests: "http://h.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => 308"
  findings: [a Normal*trustedProxies]
  then:
  - fleet: &balancer {forwarded: {trustedProxies: [10.8.0.0/16]}}
    requests: "http://h.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => a"
    findings: [no a Normal*trustedProxies]

- story: All combinations of TLS, ssl-redirect, force-ssl-redirect, forwarded scheme and trusted peers.
  of: [bug 73 https://github.com/traefik/traefik/issues/13028, seed 1]
  fleet: *balancer
  ingresses:
    a: {at: tls.test/a, tls: true}
    b: {at: tls.test/ + h.test/}
  each: [{}, {ssl-redirect: true}]
  requests: |
    / https://tls.test/ => b
    http://tls.test/ => 308
    http://tls.test/ | X-Forwarded-Proto: https => 308
    http://tls.test/ | from 10.8.0.1 | X-Forwarded-Proto: http => 308
    http://h.test/ | from 10.8.0.1 | X-Forwarded-Proto: http => b
    http://h.test/ http://tls.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => b
  then:
  - each: [{ssl-redirect: false}]
    requests: |
      / tls.test/ => b
      http://h.test/ http://tls.test/ | X-Forwarded-Proto: https => b
      http://h.test/ http://tls.test/ | from 10.8.0.1 | X-Forwarded-Proto: http => b
      http://h.test/ http://tls.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => b
  - ingresses: {b: {force-ssl-redirect: true}}
    each: [{}, {ssl-redirect: true}, {ssl-redirect: false}]
    requests: |
      http://h.test/ http://tls.test/ => 308
      http://h.test/ http://tls.test/ | X-Forwarded-Proto: https => 308
      http://h.test/ http://tls.test/ | from 10.8.0.1 | X-Forwarded-Proto: http => 308
      http://h.test/ http://tls.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => b
      https://h.test/ https://tls.test/ => b

- story: The root of an application is on the scheme that the client used.
  of: [bug 74 https://github.com/kubernetes/ingress-nginx/issues/3235]
  fleet: *balancer
  ingresses: {a: {app-root: /app, force-ssl-redirect: true}}
  requests: |
    http://h.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => 302 | location: https://h.test/app
    https://h.test/app => a

- story: A location has a port only if the client wrote one, and keeps path and query.
  of: [bug 75 https://github.com/kubernetes/ingress-nginx/issues/5222]
  ingresses: {a: {at: www.h.test/, from-to-www-redirect: true, app-root: /app}}
  requests: |
    http://h.test/x/y?z=1 => 308 | location: http://www.h.test/x/y?z=1
    https://h.test/x => 308 | location: https://www.h.test/x
    http://h.test:8080/x => 308 | location: http://www.h.test:8080/x
    http://www.h.test/ => 302 | location: http://www.h.test/app

- story: A redirect may keep the target, use a group, and hold an escape.
  of: [bug 90 https://github.com/kubernetes/ingress-nginx/issues/12709]
  ingresses:
    a: {permanent-redirect: "https://new.test$request_uri"}
    b: {at: ~b.test/old/(.*), use-regex: true, permanent-redirect: "https://new.test/a%20b/$1"}
  requests: |
    /x?y=1 => 301 | location: https://new.test/x?y=1
    b.test/old/x => 301 | location: https://new.test/a%20b/x

- story: Redirects have the configured status and form.
  ingresses:
    a: {at: a.test/, permanent-redirect: "https://new.test/", permanent-redirect-code: 308}
    b: {at: b.test/, temporal-redirect: "https://new.test/", temporal-redirect-code: 307}
    c: {at: c.test/, app-root: /app, relative-redirects: true}
    d: {at: d.test/, tls: true, preserve-trailing-slash: true}
  requests: |
    a.test/x => 308 | location: https://new.test/
    b.test/x => 307 | location: https://new.test/
    c.test/ => 302 | location: /app
    http://d.test/x/ => 308 | location: https://d.test/x/
