services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2], other/c: [10.0.0.3]}
stories:
  Paths are ordered by length, then descending; other Ingresses stay literal and get a note:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io / Prefix a:80, h.x.io /a.b Prefix a:80, "h.x.io /@ Prefix a:80", g.x.io /a Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {use-regex: "true"}, rules: ['h.x.io /\w{3,40} Exact b:80', h.x.io /b.* Prefix b:80]}
    expect:
      hosts:
        g.x.io: {owner: demo, certificates: [], routes: [prefix /a -> demo/a:80]}
        h.x.io:
          owner: demo
          certificates: []
          routes:
          - regex (?i)/\w{3,40} -> demo/b:80
          - regex (?i)/b.* -> demo/b:80
          - regex (?i)/a\.b -> demo/a:80
          - regex (?i)/@ -> demo/a:80
          - regex (?i)/ -> demo/a:80
      findings: ["Ingress/demo/a Note RegexMode: ... demo/b"]
  Exact and Prefix of one text both stay reachable, and a prefix with a slash keeps the path without:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /p Prefix a:80, h.x.io /p Exact b:80, h.x.io /dir/ Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {use-regex: "true"}, rules: [h.x.io / Prefix b:80]}
    - {name: demo/late, created: 3, rules: [h.x.io /p/ Prefix b:80]}
    expect:
      hosts:
        h.x.io:
          owner: demo
          certificates: []
          routes:
          - regex (?i)/dir/ -> demo/a:80
          - regex (?i)/dir$ -> demo/a:80
          - regex (?i)/p$ -> demo/b:80
          - regex (?i)/p -> demo/a:80
          - regex (?i)/p -> demo/b:80
          - regex (?i)/p -> demo/b:80
          - regex (?i)/ -> demo/b:80
      findings: [Ingress/demo/a Note RegexMode, Ingress/demo/late Note RegexMode, "Ingress/demo/late Warning PathConflict: ... demo/a"]
  An exact path with dots or escapes is literal, and keeps its requests beside a prefix of any age:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /v1.0 Prefix a:80, u.x.io /é Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {use-regex: "true"}, rules: [h.x.io /v1.0 Exact b:80, g.x.io /v1.0 Exact b:80, u.x.io /é Exact b:80]}
    - {name: demo/c, created: 3, annotations: {use-regex: "true"}, rules: [g.x.io /v1.0 Prefix a:80]}
    expect:
      hosts:
        g.x.io: {owner: demo, certificates: [], routes: ['regex (?i)/v1\.0$ -> demo/b:80', "regex (?i)/v1.0 -> demo/a:80", 'regex (?i)/v1\.0 -> demo/b:80']}
        h.x.io: {owner: demo, certificates: [], routes: ['regex (?i)/v1\.0$ -> demo/b:80', 'regex (?i)/v1\.0 -> demo/a:80', 'regex (?i)/v1\.0 -> demo/b:80']}
        u.x.io: {owner: demo, certificates: [], routes: ['regex (?i)/%C3%A9$ -> demo/b:80', 'regex (?i)/%C3%A9 -> demo/a:80', 'regex (?i)/%C3%A9 -> demo/b:80']}
      findings: [Ingress/demo/a Note RegexMode, Ingress/demo/a Note RegexMode]
  Of a literal prefix and a regex with the same text and a trailing slash, the older wins:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /admin/ Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {use-regex: "true"}, rules: [h.x.io /admin/ Prefix b:80, g.x.io /admin/ Prefix b:80]}
    - {name: demo/c, created: 3, rules: [g.x.io /admin/ Prefix a:80]}
    expect:
      hosts:
        g.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/admin/ -> demo/b:80", "regex (?i)/admin/ -> demo/a:80", "regex (?i)/admin$ -> demo/a:80"]}
        h.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/admin/ -> demo/a:80", "regex (?i)/admin/ -> demo/b:80", "regex (?i)/admin$ -> demo/a:80"]}
      findings: [Ingress/demo/a Note RegexMode, Ingress/demo/c Note RegexMode]
  Other regexes have no path type, so the older of two equal ones wins:
    ingresses:
    - {name: demo/a, created: 1, annotations: {use-regex: "true"}, rules: [h.x.io /v1.* Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {use-regex: "true"}, rules: [h.x.io /v1.* Exact b:80]}
    expect:
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/v1.* -> demo/a:80", "regex (?i)/v1.* -> demo/b:80"]}
      findings: ["Ingress/demo/b Warning PathConflict: ... demo/a"]
  Unsupported lookaround rejects the Ingress, and its literal prefix takes the rank of the whole regex:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io / Prefix a:80, h.x.io /app/api Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {use-regex: "true"}, rules: ["h.x.io /App/(?=api|x)(.*) Prefix b:80"]}
    expect:
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/app/ -> disabled", "regex (?i)/app/api -> demo/a:80", "regex (?i)/ -> demo/a:80"]}
      findings: [Ingress/demo/a Note RegexMode, "Ingress/demo/b Warning Rejected: ... look-around"]
  A broken expression does not fall through to a shorter one:
    ingresses:
    - {name: demo/a, created: 1, annotations: {use-regex: "true"}, rules: [h.x.io /(.*) Prefix a:80, h.x.io /x/y/.* Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {rewrite-target: /$1}, rules: [h.x.io /x/(unclosed Prefix b:80]}
    expect:
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/x/ -> disabled", "regex (?i)/x/y/.* -> demo/a:80", "regex (?i)/(.*) -> demo/a:80"]}
      findings: ["Ingress/demo/b Warning Rejected: ... rewrite-target"]
  Another namespace cannot enable regex mode, and a literal that resembles a regex gets a warning:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /a/.* ImplementationSpecific a:80]}
    - {name: other/c, created: 2, annotations: {use-regex: "true"}, rules: [h.x.io /c.* Prefix c:80]}
    expect:
      hosts: {h.x.io: {owner: demo, certificates: [], routes: [prefix /a/.* -> demo/a:80]}}
      findings: ["Ingress/demo/a Warning PathLiteral: ... use-regex", Ingress/other/c Warning HostConflict]
  A regex without access control that relied on another Ingress's regex mode keeps its requests from a wider path:
    ingresses:
    - {name: demo/a, created: 1, annotations: {use-regex: "true"}, rules: [h.x.io /(.*) Prefix a:80]}
    - {name: demo/b, created: 2, rules: [h.x.io /ad/.* Prefix b:80]}
    expect:
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: ['regex (?i)/ad/\.\* -> demo/b:80', "regex (?i)/ad/ -> 503", "regex (?i)/(.*) -> demo/a:80"]}
      findings: [Ingress/demo/b Note RegexMode, "Ingress/demo/b Warning PathLiteral: ... 503"]
  A protected regex that relied on another Ingress's regex mode fails closed:
    ingresses:
    - {name: demo/a, created: 1, annotations: {use-regex: "true"}, rules: [h.x.io /(.*) Prefix a:80]}
    - {name: demo/b, created: 2, annotations: {allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io /ad/.* Prefix b:80]}
    expect:
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: ['regex (?i)/ad/\.\* -> demo/b:80', "regex (?i)/ad/ -> 503", "regex (?i)/(.*) -> demo/a:80"]}
      findings: [Ingress/demo/b Note RegexMode, "Ingress/demo/b Warning PathLiteral: ... 503"]
