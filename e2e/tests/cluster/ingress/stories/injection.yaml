# Tenant input is only data. In each story, `a` shares the host and must still be served.

- story: A snippet that reads the controller token rejects its Ingress and is never echoed.
  of: [bug 1 https://github.com/kubernetes/ingress-nginx/issues/7837]
  ingresses: &pair {a: {}, b: {at: h.test/b}}
  each:
  - configuration-snippet: "content_by_lua_block { io.open('/run/hush/token') }"
  - server-snippet: "location /t { alias /run/hush/; }"
  - auth-snippet: "proxy_set_header Key hush;"
  - stream-snippet: "server { listen 9; return hush; }"
  - modsecurity-snippet: Include /run/hush
  requests: &refused |
    /b /b/below => 503
    / /t => a
  findings: [b Rejected*-snippet]
  unsaid: [hush]

- story: A path that names a file is a path like any other.
  of: [bug 2 https://github.com/kubernetes/ingress-nginx/issues/8502]
  ingresses: {a: {at: h.test/var/run/secrets + h.test/etc/passwd}}
  requests: "/var/run/secrets/kubernetes.io/serviceaccount/token /etc/passwd => a | @bytes: 0"

- story: A directive appended to a value invalidates it; the result depends on the annotation.
  of: [bug 3 https://github.com/kubernetes/ingress-nginx/issues/8503]
  ingresses: {a: {}, b: {at: h.test/b, upstream-vhost: "x\";\n} location /t { return 200;"}}
  requests: *refused
  findings: [b Rejected*upstream-vhost]
  then:
  - ingresses: {b: {upstream-vhost: null, proxy-read-timeout: "5;\nreturn 418;"}}
    requests: /b => b
    findings: [b AnnotationInvalid*proxy-read-timeout]

- story: A path with a line break serves nothing.
  of: [bug 4 https://github.com/kubernetes/ingress-nginx/issues/8686]
  ingresses: {a: {}, b: {at: "~h.test/b/x\nalias /etc/"}}
  requests: |
    / => a
    /b/x%0Aalias%20/etc/ => 503
  findings: [b PathInvalid*control character]

- story: A path that looks like a directive matches literally.
  of: [bug 5 https://github.com/kubernetes/ingress-nginx/issues/10570]
  ingresses: {a: {}, b: {at: "h.test/b;log_format x $token;"}}
  requests: |
    /b => a
    /b;log_format%20x%20$token; => b

- story: Snippets are never parsed, so there is no filter to bypass. The fleet can choose to ignore them.
  of: [bug 6 https://github.com/kubernetes/ingress-nginx/issues/10571]
  ingresses: {a: {}, b: {at: h.test/b, configuration-snippet: "\"set_by_l\\ua\" $x 'os.execute(\"hush\")';"}}
  requests: *refused
  findings: [b Rejected*configuration-snippet]
  then:
  - fleet: {tenancy: {ignoreSnippets: [shop]}}
    requests: /b => b
    findings: [b AnnotationIgnored*configuration-snippet]
    unsaid: [hush]

- story: A redirect target must be a URL.
  of: [bug 7 https://github.com/kubernetes/ingress-nginx/issues/10572]
  ingresses: *pair
  each:
  - permanent-redirect: "https://x.test/;}location /t{alias /;"
  - permanent-redirect: "https://x.test/\""
  - temporal-redirect: "javascript:alert(1)"
  requests: *refused
  findings: [b Rejected*-redirect]

- story: A carriage return is as bad as a line feed.
  of: [bug 8 https://github.com/kubernetes/kubernetes/issues/126744]
  ingresses: *pair
  each:
  - {auth-type: basic, auth-secret: users, auth-realm: "x\rSet-Cookie: y"}
  - {upstream-vhost: "x\rreturn 200"}
  requests: *refused
  findings: [b Rejected*control character]

- story: A subject regex cannot inject configuration. An invalid one closes the host.
  of: [bug 9 https://github.com/kubernetes/kubernetes/issues/131007]
  ingresses: {a: {}, b: {at: h.test/b, auth-tls-secret: ca, auth-tls-match-cn: "CN=x #(\n){} }} ssl_engine /t;"}}
  requests: |
    https://h.test/ https://h.test/b | as bob => 503
    https://h.test/ => 503
  findings: [b Rejected*auth-tls-match-cn, a Rejected*shop/b]

- story: A mirror is a URL and a host.
  of: [bug 10 https://github.com/kubernetes/kubernetes/issues/131008]
  ingresses: *pair
  each:
  - {mirror-target: "http://<mirror>/; ssl_engine /t"}
  - {mirror-target: "http://<mirror>/", mirror-host: "x\"; ssl_engine /t"}
  requests: *refused
  findings: [b Rejected*mirror-]

- story: There is no webhook. A posted AdmissionReview is an ordinary request, and its Ingress is rejected like any other.
  of: [bug 11 https://github.com/kubernetes/kubernetes/issues/131009]
  ingresses: {b: {auth-url: "http://<auth>/#;}}} ssl_engine /proc/1/fd/9;"}}
  requests: |
    https://admission.test/networking/v1/ingresses | POST | body 5000 => 404
    / => 503 | auth got nothing
  findings: [b Rejected*auth-url]

- story: Forged metadata in a manifest is never used in a file name.
  of: [bug 12 https://github.com/kubernetes/kubernetes/issues/131005]
  ingresses: {a: {}, b: {at: h.test/b, auth-type: basic, auth-secret: users, with: {metadata: {uid: ../../../proc/x}}}}
  requests: |
    /b => 401
    /b | user ann:open => b
  then:
  - ingresses: {b: {auth-secret: ../../shop/users}}
    requests: *refused
    findings: [b Rejected*auth-secret]

- story: The URL of an authentication service is always checked.
  of: [bug 13 https://github.com/kubernetes/kubernetes/issues/131006]
  ingresses: *pair
  each: [{auth-url: "http://<auth>/#x"}, {auth-url: "http://<auth>/;\nreturn 200"}, {auth-url: "http://$http_x_server/"}]
  requests: *refused
  findings: [b Rejected*auth-url]

- story: The values in a ConfigMap are checked like those of annotations.
  of: [bug 14 https://github.com/kubernetes/kubernetes/issues/136789]
  ingresses: {a: {}, b: {at: h.test/b, auth-url: "http://<auth>/", auth-proxy-set-headers: more}}
  configMaps: {more: {X-Key: "hush';\nreturn 200;"}}
  requests: *refused
  findings: [b Rejected*auth-proxy-set-headers]
  unsaid: [hush]

- story: The whole value must be a method.
  of: [bug 15 https://github.com/kubernetes/kubernetes/issues/136677]
  ingresses: {a: {}, b: {at: h.test/b, auth-url: "http://<auth>/"}}
  each: [{auth-method: GETx}, {auth-method: xGET}, {auth-method: GET;}]
  requests: *refused
  findings: [b Rejected*auth-method]

- story: Quotes and braces in a path are matched, nothing else.
  of: [bug 16 https://github.com/kubernetes/kubernetes/issues/136678]
  ingresses: {a: {}, b: {at: '~h.test/b"{}\x'}}
  requests: |
    /b => a
    /b%22%7B%7D%5Cx => b

- story: There is no webhook. An oversized body is rejected by its declared length before it arrives.
  of: [bug 18 https://github.com/kubernetes/kubernetes/issues/136680, seed 6]
  ingresses: {a: {}}
  requests: |
    / | POST | Content-Length: 52428800 => 413
    / | POST | body 9437184 => 413
    / => a

- story: A rewrite target cannot inject configuration.
  of: [bug 19 https://github.com/kubernetes/kubernetes/issues/137560]
  ingresses: *pair
  each: [{rewrite-target: "/x\" break; return 200 \""}, {rewrite-target: "/x;}"}]
  requests: *refused
  findings: [b Rejected*rewrite-target]

- story: Text that looks like a comment reaches the client unchanged.
  of: [bug 20 https://github.com/kubernetes/kubernetes/issues/137893]
  ingresses: {a: {}, b: {at: h.test/b, auth-type: basic, auth-secret: users, auth-realm: '# "; return 200; #'}}
  requests: |
    /b => 401 | www-authenticate: Basic realm="# \"; return 200; #"*
    / => a

- story: A snippet with rewrite and if is a snippet.
  of: [bug 21 https://github.com/OKDP/okdp-sandbox/pull/54]
  ingresses: {a: {}, b: {at: h.test/b, configuration-snippet: "rewrite ^(.*) /n?c=1; if ($1) { set $v $1; }"}}
  requests: *refused
  findings: [b Rejected*configuration-snippet*rewrite-target]

- story: A valid substring does not make a value valid.
  of: [bug 32 https://github.com/kubernetes/ingress-nginx/issues/11717]
  ingresses: {a: {}, b: {at: h.test/b, auth-type: basic, auth-secret: users}}
  each: [{auth-type: basicx}, {auth-secret-type: xauth-file}, {backend-protocol: HTTPSS}, {limit-rps: 0abc}]
  requests: *refused
  findings: [b Rejected*expected*for example]

- story: A space within a value is not overlooked.
  of: [hazard 5]
  ingresses: *pair
  each: [{permanent-redirect: "https://x.test/a b"}, {upstream-vhost: x .test}, {rewrite-target: /a b}]
  requests: *refused
  findings: [b Rejected]

- story: Control characters, homoglyphs and long values produce only a short, escaped finding.
  of: [seed 7]
  ingresses: *pair
  each:
  - upstream-vhost: "x\0.test"
  - upstream-vhost: "\u0445.test"
  - allowlist-source-range: "\uff11\uff10.0.0.0/8"
  - permanent-redirect: "https://x.test/\e[2J\u202e"
  - rewrite-target: "/${;#\\'"
  - auth-url: http://<auth>/<200000 letters>
  requests: *refused
  findings: [b Rejected]
  then:
  - {ingresses: {b: missing}, requests: /b => a}
  - each:
    - {at: "x\n;{}.test/"}
    - {with: {spec: {tls: [{hosts: ["\e\0.test"], secretName: "../\n"}]}}}
    requests: / => a
    findings: [b Rejected*DNS name, File/* ManifestInvalid]
