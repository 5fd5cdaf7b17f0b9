# Matching and rewriting.

- story: A rewrite makes the Exact path of another Ingress match as a prefix, with a finding.
  of: [bug 22 https://github.com/kubernetes/ingress-nginx/issues/8208]
  ingresses: {a: {at: =h.test/foo}, b: {at: "~h.test/bar(/|$)(.*)", rewrite-target: /$2}}
  requests: |
    /foo /foobar /FOO => a
    /bar/x?q=1 => b | b got /x?q=1
    /bar => b | b got /
    /barn => 404
  findings: [a Normal RegexMode*shop/b]

- story: A rewrite also affects a Prefix path, which stays literal.
  of: [bug 23 https://github.com/kubernetes/ingress-nginx/issues/8425]
  ingresses: {a: {at: h.test/ba + h.test/v1.0}, b: {at: h.test/other, rewrite-target: /}}
  requests: |
    /banana /v1.0 => a
    /v1x0 => 404
  findings: [a Normal RegexMode]

- story: The longer of two regexes wins, and the shadowed Ingress gets a finding.
  of: [bug 24 https://github.com/kubernetes/ingress-nginx/issues/11397]
  ingresses: {a: {at: h.test/foo}, b: {at: "~h.test/[a-z0-9_.-]{3,40}", use-regex: true}}
  requests: /foo /foo/x /else => b
  findings: [a Normal RegexMode*shop/b*longest first]

- story: A case-insensitive match is rewritten too.
  of: [bug 25 https://github.com/kubernetes/ingress-nginx/issues/2799]
  ingresses: {a: {at: ~h.test/app/(.*), rewrite-target: /v2/$1}}
  requests: /APP/Item => a | a got /v2/Item

- story: A Prefix with a slash at its end serves the path without it, but not as an expression.
  of: [bug 26 https://github.com/kubernetes/ingress-nginx/issues/646]
  ingresses: {a: {at: h.test/foo/}}
  requests: /foo /foo/ => a
  then:
  - ingresses: {a: {rewrite-target: /}}
    requests: |
      /foo => 404
      /foo/ => a | a got /

- story: A target may have a query, to which a path cannot add parameters.
  of: [bug 27 https://github.com/kubernetes/ingress-nginx/issues/13185]
  ingresses: {a: {at: "~h.test/m(/|$)(.*)", rewrite-target: "/$2?module=x"}, b: {at: ~h.test/q/(.*), rewrite-target: "/?id=$1"}}
  requests: |
    /m/page => a | a got /page?module=x
    /m/page?y=1 => a | a got /page?module=x&y=1
    /q/1&admin=1 => b | b got /?id=1%26admin=1

- story: A target that is a URL redirects, also from a rule whose path is left out.
  of: [bug 29 https://github.com/traefik/traefik/issues/12911]
  ingresses:
    a:
      rewrite-target: https://other.test/
      with: {spec: {rules: [{host: h.test, http: {paths: [{pathType: ImplementationSpecific, backend: {service: {name: a, port: {name: http}}}}]}}]}}
  requests: "/ /x => 302 | location: https://other.test/"

- story: A regex in an Exact path is still reachable.
  of: [bug 30 https://github.com/nginx/kubernetes-ingress/issues/10137]
  ingresses: {a: {at: "=h.test/item/[0-9]+$", use-regex: true}}
  requests: |
    /item/42 => a
    /item/42/x /item/x => 404

- story: Unusual rewrite targets (empty, on a literal path, a URL, with a redirect, and with dot segments).
  of: [bug 33 https://github.com/traefik/traefik/commits/master/pkg/provider/kubernetes/ingress-nginx]
  ingresses:
    a: {at: a.test/app, rewrite-target: ""}
    b: {at: b.test/app, rewrite-target: /}
    c: {at: c.test/app, rewrite-target: "https://other.test/new"}
    d: {at: ~d.test/app/(.*), use-regex: true, permanent-redirect: "https://other.test/$1"}
    e: {at: ~e.test/app(.*), rewrite-target: /public/$1}
  requests: |
    a.test/app/x => a | a got /app/x
    a.test/apple => 404
    b.test/app/x => b | b got /
    c.test/app/x?q=1 => 302 | location: https://other.test/new?q=1
    d.test/app/x => 301 | location: https://other.test/x
    e.test/app../admin e.test/app%2e%2e/admin => 400

- story: X-Forwarded-Prefix is sent with a rewrite, and reported as having no effect without one.
  ingresses:
    a: {at: ~h.test/(one|two)/(.*), rewrite-target: /$2, x-forwarded-prefix: /$1}
    b: {at: b.test/, x-forwarded-prefix: /b}
  requests: |
    /two/x | X-Forwarded-Prefix: /forged => a | a got x-forwarded-prefix: /two
    b.test/ => b | b got no x-forwarded-prefix
  findings: [b AnnotationIgnored*rewrite-target]

- story: Paths that would be one location twice go to the oldest.
  of: [hazard 3]
  ingresses: {a: {at: =h.test/ + =h.test/a + h.test/a + h.test/foo}, b: {at: =h.test/ + h.test/a + h.test/foo/ + h.test/b}}
  requests: |
    / /a /a/x /foo /foo/x => a
    /b => b
  findings: [b PathConflict*shop/a]

- story: One regex changes matching for the whole host until it is removed.
  of: [hazard 13, seed 5]
  ingresses: {a: {}, b: {at: h.test/admin, allowlist-source-range: 10.9.0.0/16}, c: {at: =h.test/one + =c.test/one}}
  requests: &plain |
    /admin /admin/x => 403
    /ADMIN => 400
    /administer /one/x /v1 => a
    /one => c
  findings: [no * RegexMode]
  then:
  - ingresses: {d: {at: "~h.test/v[0-9]", use-regex: true}}
    requests: |
      /admin /ADMIN /administer => 403
      /one /ONE/x => c
      /v1 => d
      c.test/one/x => 404
    findings: [b Normal RegexMode*shop/d, c Normal RegexMode*shop/d]
  - ingresses: {d: missing}
    requests: *plain
    findings: [no * RegexMode]

- story: No path encoding bypasses access control, with or without regexes.
  of: [hazard 14]
  ingresses: {a: {}, b: {at: h.test/admin + h.test/x/secret, allowlist-source-range: 10.9.0.0/16}}
  each: [{}, {use-regex: true}]
  requests: |
    /x/../admin /%61dmin /./admin /x/%2e%2e/admin => 403
    //admin /admin%2f /%2fadmin /x//secret /x%2Fsecret /x/..%2fadmin /x/..;/admin => 400 or 403
    /x;v/secret /x%5Csecret /x/%0Asecret /x/.%09./admin //host/admin => 400
    /admin/../open => a | a got /open

- story: An ambiguous path is served if its interpretations have the same access control.
  ingresses:
    a: {allowlist-source-range: 10.9.0.0/16, enable-cors: true}
    b: {at: h.test/app, allowlist-source-range: 10.9.0.0/16}
  requests: |
    //app/x | from 10.9.0.1 => b | b got //app/x
    /app;jsessionid=1 | from 10.9.0.1 => a | a got /app;jsessionid=1
    //app/x /app;jsessionid=1 => 403
  then:
  - ingresses: {b: {allowlist-source-range: 10.9.1.0/24}}
    requests: //app/x /app;jsessionid=1 | from 10.9.0.1 => 400

- story: Control characters stay escaped in rewrites, headers, redirects and the request to the auth service.
  ingresses:
    a: {at: ~h.test/a/(.*), rewrite-target: "/$1?from=$1", x-forwarded-prefix: /$1, auth-url: "http://<auth>/check$uri"}
    b: {at: ~h.test/b/(.*), rewrite-target: "https://other.test/$1"}
  requests: |
    /a/%0D%0Ax => a | a got /%0D%0Ax?from=%0D%0Ax | a got x-forwarded-prefix: /%0D%0Ax | auth got /check/a/%0D%0Ax
    /b/%0D%0Ax => 302 | location: https://other.test/%0D%0Ax
    /a/%00 /a/..%0A/x => 400

- story: A negative lookahead excludes its paths in every encoding.
  ingresses: {a: {at: "~h.test/api/((?!internal|metrics).*)", rewrite-target: /$1}}
  requests: |
    /api/orders //api/orders => a | a got /orders
    /api/internal/keys /api/METRICS => 404
    /api//internal /api/%2Finternal /api/;/internal /api/%0Ainternal => 400

- story: An unsupported regex rejects its Ingress, and its paths fail closed.
  ingresses: {a: {}, b: {use-regex: true}}
  each: [{at: "~h.test/b/.*(?!public)"}, {at: '~h.test/b/(x)\1'}]
  requests: |
    /b/xx => 503
    / => a
  findings: [b Rejected]
