# Defaults, fleet overrides, access logs and traces.

- story: The defaults are those of ingress-nginx.
  of: [seed 9]
  services: {web: [one, two, three, four], half: [dead, half]}
  ingresses:
    a: {}
    b: {at: b.test/, tls: true}
    c: {at: h.test/c, affinity: cookie}
    d: {at: h.test/d, limit-rpm: 1}
    e: {at: h.test/e, permanent-redirect: "https://x.test/"}
    f: {at: h.test/f, temporal-redirect: "https://x.test/"}
    half: {at: h.test/half}
    web: {at: h.test/web}
  requests: |
    http://h.test/ | Proxy: x | Under_Score: x | Origin: https://x.test => a | no strict-transport-security | no access-control-allow-origin
      | a got host: h.test | a got x-real-ip: 192.0.2.1 | a got x-forwarded-for: 192.0.2.1 | a got x-forwarded-host: h.test
      | a got x-forwarded-port: 80 | a got x-forwarded-proto: http | a got x-forwarded-scheme: http | a got x-scheme: http
      | a got x-request-id: ** | a got no proxy | a got no under_score | a got @version: HTTP/1.1 | a got no traceparent
    / | X-Request-ID: mine => a | a got x-request-id: mine
    / | POST | body 1048576 => a
    / | POST | body 1048577 => 413
    / | POST | chunked 1048577 | tell-a: early => 413
    http://b.test:80/x/ => 308 | location: https://b.test/x
    https://b.test/ | h2 => b | strict-transport-security: max-age=31536000; includeSubDomains | b got x-forwarded-port: 443
    https://unknown.test/ => 404 | @certificate: default
    http://h.test/c => c | set-cookie: INGRESSCOOKIE=*; Path=/c*HttpOnly* | no set-cookie: *Secure* | no set-cookie: *Max-Age* | no set-cookie: *SameSite*
    https://h.test/c => c | set-cookie: *; Secure*
    /d | 8 times => 6 x d, 2 x 503
    /e => 301
    /f => 302
    /half | 10 times => half
    /web | tell-one: hang up | tell-two: hang up | tell-three: hang up | tell-four: hang up => 502 after one or 502 after two or 502 after three or 502 after four
      | 3 asked

- story: Annotations override the defaults of the fleet, but not its blocked sources.
  fleet:
    ingress: {redirectStatusCode: 301, defaults: {proxyBodySizeBytes: 10}}
    defaultAllowSourceRanges: [192.0.2.1]
    blockedSourceRanges: [10.9.9.9]
    publicPorts: {https: 8443}
    hsts: {maxAgeSeconds: 60, includeSubdomains: false}
    headers: {request: {X-Fleet: edge}, response: {X-By: edge}, hide: [X-Powered-By]}
    tls: {defaultCertificate: fallback}
  secrets: {scalws/fallback: [fallback.test]}
  ingresses: {a: {tls: true}, b: {at: b.test/, proxy-body-size: 1k, allowlist-source-range: 10.9.0.0/16}}
  requests: |
    http://h.test/x => 301 | location: https://h.test:8443/x
    https://h.test/ | tell-a: X-Powered-By: x => a | strict-transport-security: max-age=60 | x-by: edge | no x-powered-by | a got x-fleet: edge
    https://h.test/ | POST | body 11 => 413
    https://h.test/ | from 10.9.0.1 => 403
    b.test/ | from 10.9.0.1 | POST | body 11 => b
    b.test/ => 403
    b.test/ | from 10.9.9.9 => 403
    https://unknown.test/ => 404 | @certificate: fallback
  then:
  - fleet: {tls: {rejectHandshake: true}}
    requests: |
      https://unknown.test/ => no response
      https://h.test/ => a

- story: The PROXY protocol is accepted only from the peers that the fleet lists.
  tcpOnly: true
  fleet: {proxyProtocolSourceRanges: [10.8.0.0/16]}
  ingresses: {a: {}}
  requests: |
    / https://h.test/ | from 10.8.0.1 | PROXY TCP4 10.9.0.1 10.0.0.1 5000 80 => a | a got x-real-ip: 10.9.0.1
    / | PROXY TCP4 10.9.0.1 10.0.0.1 5000 80 => 400
    / | from 10.8.0.1 => no response

- story: An Ingress can stay out of the access log.
  ingresses: {a: {}, b: {at: h.test/b, enable-access-log: false}}
  requests: |
    /b/unlogged => b
    /written-down => a | log gets /written-down | log lacks /b/unlogged

- story: A request gets a span with the configured name, in the trace of the client if that is trusted.
  ingresses:
    a: {enable-opentelemetry: true, opentelemetry-operation-name: checkout}
    b: {at: h.test/b, enable-opentelemetry: true, opentelemetry-trust-incoming-span: false}
  requests: |
    /b | traceparent: 00-11111111111111111111111111111111-2222222222222222-01 => b | b got traceparent: 00-*
      | b got no traceparent: *1111111111111111*
    / | traceparent: 00-11111111111111111111111111111111-2222222222222222-01 => a | a got traceparent: 00-1111111111111111*
      | a got no traceparent: *2222222222222222* | collector gets @body: *checkout* | collector got /v1/traces
