# An error in one Ingress is reported on it and affects no other.

- story: An annotation of another nginx controller gets a note, and those of other programs nothing.
  of: [bug 31 https://github.com/nginx/kubernetes-ingress/issues/1664]
  ingresses: {a: {nginx.org/rewrites: serviceName=a rewrite=/}, b: {at: h.test/b, cert-manager.io/issuer: x}}
  requests: /x => a | a got /x
  findings: [a Normal AnnotationUnknown*nginx.org/rewrites, no b *Annotation]

- story: Buffer sizes need not be consistent.
  of: [bug 86 https://github.com/kubernetes/ingress-nginx/issues/13598]
  ingresses: &pair {a: {at: h.test/ + a.test/}, b: {at: h.test/b}}
  each:
  - {proxy-buffer-size: 16k}
  - {proxy-buffer-size: 16k, proxy-buffers-number: 1, proxy-busy-buffers-size: 64k, proxy-max-temp-file-size: 1k}
  requests: &served |
    /b | tell-b: head 15000 => b
    / a.test/ => a

- story: Buffer sizes written for another controller need not be consistent.
  of: [bug 87 https://github.com/nginx/kubernetes-ingress/issues/9715]
  ingresses: *pair
  each: [{nginx.org/proxy-buffer-size: 64k}]
  requests: *served
  findings: [b Normal AnnotationUnknown]

- story: An invalid boolean falls back to its default.
  of: [bug 88 https://github.com/kubernetes/ingress-nginx/issues/13152]
  ingresses: *pair
  each: [{proxy-buffering: "false"}]
  requests: *served
  findings: [b AnnotationInvalid*proxy-buffering*"false"*on or off]

- story: An invalid Ingress in another namespace blocks no update.
  of: [bug 89 https://github.com/kubernetes/ingress-nginx/issues/9274]
  ingresses:
    a: {created: 1}
    other/b: {at: "~b.test/(((", created: 2, use-regex: true, auth-url: "::", server-alias: h.test, limit-rps: -1}
  requests: |
    / => a
    b.test/ => 503
  findings: ["other/b "]
  then:
  - {ingresses: {a: {to: new}}, requests: / => new, findings: ["other/b "]}

- story: An Ingress that becomes invalid keeps its host and certificate and gets a finding. (Directory mode has no addresses.)
  of: [bug 91 https://github.com/kubernetes/ingress-nginx/issues/13092]
  ingresses: {a: {tls: true}, other/b: {}}
  requests: https://h.test/ => a
  findings: [other/b HostConflict]
  then:
  - ingresses: {a: {limit-rps: many}}
    requests: "https://h.test/ => 503 | @certificate: a"
    findings: [a Rejected*limit-rps*many, other/b HostConflict]

- story: Every annotation without effect is named.
  of: [bug 102 https://github.com/kubernetes-sigs/ingress2gateway/issues/359]
  ingresses: {a: {limit-rate: 100, ssl-ciphers: HIGH, add-base-url: true, http2-push-preload: true}}
  requests: / => a
  findings:
  - a AnnotationIgnored*limit-rate
  - a AnnotationIgnored*ssl-ciphers
  - a AnnotationUnknown*add-base-url
  - a Normal AnnotationIgnored*http2-push-preload

- story: An annotation that never existed gets a hint.
  of: [bug 103 https://github.com/traefik/traefik/issues/12588]
  ingresses: {a: {enable-websockets: true, proxy-buffers-size: 8k}}
  requests: / => a
  findings: [a AnnotationUnknown*WebSocket needs no, a AnnotationUnknown*did you mean proxy-buffer-size]

- story: Values that break all of nginx are harmless, fall back to the default, or reject only their Ingress.
  of: [hazard 2]
  ingresses: *pair
  each: [{proxy-buffer-size: 8b}, {proxy-buffer-size: 8g}, {proxy-buffers-number: 0}]
  requests: *served
  then:
  - each:
    - proxy-buffer-size: 4 k
    - proxy-read-timeout: -1
    - proxy-next-upstream-tries: -1
    - {limit-rps: 100, limit-burst-multiplier: 0}
    - proxy-cookie-path: /a
    requests: *served
    findings: [b AnnotationInvalid]
  - each:
    - {at: ~h.test/b(, use-regex: true}
    - server-alias: "~["
    - rewrite-target: /$nosuchvar
    - upstream-vhost: $nosuch
    requests: &refused |
      /b => 503
      / a.test/ => a
    findings: [b Rejected]
  - each: [{auth-tls-secret: ca, auth-tls-verify-depth: -1}]
    requests: |
      https://h.test/b | as bob => 503
      https://h.test/ a.test/ | as bob => a
    findings: [b Rejected*auth-tls-verify-depth]

- story: A bad value of each class is named with what is allowed. The tests of translate do this for every annotation.
  of: [seed 2]
  ingresses: *pair
  each:
  - force-ssl-redirect: "yes"
  - proxy-send-timeout: 60s
  - proxy-body-size: 1.5m
  - app-root: https://x.test/
  - affinity: ip
  - custom-http-errors: 200
  requests: *served
  findings: [b AnnotationInvalid*expected*for example]
  then:
  - each: [{denylist-source-range: 10.0.0.0/33}]
    requests: *refused
    findings: [b Rejected*10.0.0.0/33*is not a valid CIDR]
  - each: [{backend-protocol: FCGI}, {ssl-passthrough: "on"}, {custom-headers: a/b/c}]
    requests: *refused
    findings: [b Rejected*expected*for example]

- story: Two hundred paths on a host, five thousand networks, and an annotation of a megabyte.
  of: [seed 6]
  ingresses:
    a: {at: h.test/<n>, copies: 200}
    b: {at: b.test/, whitelist-source-range: <5000 networks>}
    c: {at: c.test/, auth-url: <1048576 letters>}
  requests: |
    /0 /199/x => a
    /200 => 404
    b.test/ | from 10.100.0.1 => b
    b.test/ | from 10.119.249.127 => b
    b.test/ | from 10.119.249.128 => 403
    c.test/ => 503
  findings: [c Rejected]

- story: Three hundred Ingresses.
  of: [seed 6]
  ingresses: {a: {at: <n>.h.test/, copies: 300}}
  requests: |
    0.h.test/ 299.h.test/ => a
    300.h.test/ => 404

- story: Ten thousand Ingresses.
  of: [seed 6]
  ingresses: {a: {at: <n>.h.test/, copies: 10000}}
  requests: |
    0.h.test/ 9999.h.test/ => a
    10000.h.test/ => 404
