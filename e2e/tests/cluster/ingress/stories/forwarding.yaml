# Bodies, retries, error pages, mirrors, and TLS to backends.

- story: A custom error backend handles the listed statuses and missing endpoints, but never access control denials.
  of: [bug 97 https://github.com/kubernetes/ingress-nginx/issues/4576]
  fleet: {defaultBackend: {serviceName: global}}
  services: {errors: [errors], scalws/global: [global], empty: [], dead: [dead]}
  ingresses:
    a: {default-backend: errors, custom-http-errors: "401,404,503", auth-url: "http://<auth>/"}
    b: {at: h.test/b, custom-http-errors: 404}
    c: {at: h.test/c, default-backend: errors, custom-http-errors: "404,502", disable-proxy-intercept-errors: true}
    dead: {at: h.test/dead, default-backend: errors, custom-http-errors: 502}
    empty: {at: h.test/empty, default-backend: errors}
  requests: |
    /x?y | POST | Accept: text/html | tell-a: 503 | tell-errors: 418 => 418 by errors | errors got / | errors got @method: GET
      | errors got x-code: 503 | errors got x-format: text/html | errors got x-original-uri: /x?y | errors got host: h.test
      | errors got x-namespace: shop | errors got x-ingress-name: a | errors got x-service-name: a | errors got x-service-port: 8000
    / | tell-a: 500 => 500 by a
    / | tell-auth: 401 => 401
    /b unknown.test/ | tell-b: 404 => global
    /c | tell-c: 404 => 404 by c
    /c /dead | tell-c: hang up => errors | errors got x-code: 502
    /empty/x => errors | errors got /empty/x | errors got x-code: 503
  findings: [empty NoEndpoints]

- story: The size limit also applies to streamed bodies.
  of: [bug 98 https://github.com/traefik/traefik/issues/13078]
  ingresses: {a: {proxy-body-size: 1k, proxy-request-buffering: "off"}}
  requests: |
    / | POST | chunked 1024 => a | a got @bytes: 1024
    / | POST | chunked 1025 => 413
    / | POST | body 1025 => 413
    / | POST | unfinished 10 | tell-a: early => a

- story: A megabyte is 1,048,576 bytes; 0 disables the limit, but an invalid size does not.
  of: [bug 99 https://github.com/kubernetes-sigs/ingress2gateway/issues/375]
  ingresses: {a: {proxy-body-size: 10m}, b: {at: h.test/b, proxy-body-size: 0}, c: {at: h.test/c, proxy-body-size: 10Mi}}
  requests: |
    / | POST | body 10485760 => a | a got @bytes: 10485760
    / | POST | Content-Length: 10485761 => 413
    /b | POST | body 10485761 => b
    /c | POST | body 1048577 => 413
  findings: [c AnnotationInvalid*proxy-body-size*10Mi]

- story: A forced redirect works with backend TLS, and a slice with an empty port is harmless.
  of: [bug 101 https://github.com/traefik/traefik/commits/master/pkg/provider/kubernetes/ingress-nginx]
  ingresses: {a: {force-ssl-redirect: true, backend-protocol: HTTPS, proxy-ssl-secret: ca}}
  objects:
    slice:
      apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: shop, name: odd, labels: {kubernetes.io/service-name: a}}
      addressType: IPv4
      ports: [{}, {name: http}]
      endpoints: [{addresses: [<address a>]}]
  requests: |
    http://h.test/ => 308
    https://h.test/ => a | a got @tls: TLSv1_3

- story: A mirror gets a copy without delaying the request. An invalid mirror never duplicates requests to the backend.
  of: [hazard 9]
  ingresses:
    a: {mirror-target: "http://<mirror>$request_uri"}
    b: {at: h.test/b, mirror-target: "http://<mirror>/copy", mirror-host: copy.test, mirror-request-body: "off"}
  requests: |
    /x?y | POST | body 10 | tell-mirror: silence => a | mirror gets /x?y | mirror got @bytes: 10 | 1 asked
    /b | POST | body 10 => b | b got @bytes: 10 | mirror gets /copy | mirror got host: copy.test | mirror got @bytes: 0
  then:
  - {ingresses: {a: {mirror-target: nowhere}}, requests: / => 503, findings: [a Rejected*mirror-target]}

- story: A path follows its Service.
  of: [seed 3]
  services: {b: missing}
  ingresses: {a: {}, b: {at: h.test/b}}
  requests: /b => 503
  findings: [b ServiceNotFound]
  then:
  - {services: {b: [one]}, requests: /b => one}
  - {services: {b: []}, requests: /b => 503, findings: [b NoEndpoints]}
  - {services: {b: missing}, requests: /b => 503, findings: [b ServiceNotFound]}
  - {services: {b: [two]}, requests: /b => two}

# In the next three stories, the client would time out before the default timeouts expire.
- story: A connect timeout returns 504.
  fleet: {ingress: {defaults: {proxyConnectTimeoutSeconds: 75}}}
  ingresses: {lost: {proxy-connect-timeout: 1, proxy-next-upstream: "off"}}
  requests: / => 504

- story: A send timeout returns 504 and releases the client.
  ingresses: {a: {proxy-send-timeout: 1, proxy-body-size: 0}}
  requests: "/ | POST | body 30000000 | tell-a: early | tell-a: silence => 504 after a"

- story: A read timeout returns 504, with no retry after the retry deadline.
  services: {a: [one, two]}
  ingresses: {a: {proxy-read-timeout: 1, proxy-next-upstream-timeout: 1}}
  requests: "/ | tell-one: silence | tell-two: silence => 504 after one or 504 after two | 1 asked"

- story: Retry conditions and attempts are configurable.
  services: {web: [one, two, three]}
  ingresses:
    a: {to: web, proxy-next-upstream: http_503, proxy-next-upstream-tries: 2}
    b: {at: h.test/b, to: web, proxy-next-upstream: http_503 non_idempotent}
  # These requests need at most 9 retries in any order of members, and the retry budget always allows 10.
  requests: |
    / | tell-one: 503 | tell-two: 503 | tell-three: 503 => 503 by one or 503 by two or 503 by three | 2 asked
    / | POST | tell-one: 503 | tell-two: 503 | tell-three: 503 => 503 by one or 503 by two or 503 by three | 1 asked
    /b | POST | body 10 | tell-one: 503 | tell-two: 503 | tell-three: 503 => 503 by one or 503 by two or 503 by three | 3 asked
    /b | POST | body 10 | tell-one: 503 | tell-two: 503 | 3 times => three | three got @bytes: 10

- story: Large headers need a large enough buffer, and a buffered response arrives complete.
  ingresses: {a: {}, b: {at: h.test/b, proxy-buffer-size: 256k, proxy-buffering: "on", proxy-http-version: "1.1"}}
  requests: |
    / | tell-a: head 200000 => 502 after a
    /b | tell-b: head 200000 => b
    /b | tell-b: body 3000000 => b | @bytes: 3000000 | b got @version: HTTP/1.1

- story: gRPC backends get HTTP/2.
  ingresses: {a: {tls: true, backend-protocol: grpc}, b: {at: h.test/b, backend-protocol: GRPCS, proxy-ssl-secret: ca}}
  requests: |
    https://h.test/ | h2 | POST | te: trailers => a | a got @version: HTTP/2.0 | a got te: trailers | a got no @tls
    https://h.test/b | h2 | POST => b | b got @version: HTTP/2.0 | b got @sni: b.shop.svc

- story: Each Ingress verifies a backend in its own way, though another has a connection to it.
  secrets: {mutual: {ca.crt: <certificate ca>, tls.crt: <certificate bob>, tls.key: <key bob>}}
  ingresses:
    a: {backend-protocol: HTTPS, proxy-ssl-secret: mutual, proxy-ssl-name: pod.test}
    b: {at: h.test/b, to: a, backend-protocol: HTTPS, proxy-ssl-secret: ca, proxy-ssl-server-name: "off", proxy-ssl-protocols: TLSv1.2}
    c: {at: h.test/c, to: a, backend-protocol: HTTPS, proxy-ssl-secret: ca, proxy-ssl-name: wrong.test}
    d: {at: h.test/d, to: a, backend-protocol: HTTPS, proxy-ssl-secret: ca, proxy-ssl-verify-depth: 1}
    e: {at: h.test/e, to: a, backend-protocol: HTTPS}
  requests: |
    / => a | a got @sni: pod.test | a got @certificate: bob
    /b => a | a got no @sni | a got no @certificate | a got @tls: TLSv1_2
    /c /d /e => 502
    / => a
  findings: [e BackendCAMissing*a.shop.svc*proxy-ssl-secret]

- story: Verification is off only where the owner of the fleet allows it.
  ingresses: {a: {backend-protocol: HTTPS, proxy-ssl-verify: "off"}}
  requests: / => 502
  findings: [a AnnotationIgnored*unverifiedBackends, a BackendCAMissing]
  then:
  - {fleet: {tenancy: {unverifiedBackends: [shop]}}, requests: / => a}
