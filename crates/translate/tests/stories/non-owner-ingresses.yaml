fleet: {tenancy: {crossNamespacePaths: true}}
services: {demo/a: [10.0.0.1], hr/g: [10.0.0.2], hr/m: [10.0.0.4], third/t: [10.0.0.3]}
certificates: {hr/site: [h.x.io]}
secrets: {hr/ca: {ca.crt: CERTIFICATE}}
stories:
  A non-owner adds paths, except the owner's, those below a protected path and those for ACME:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io / Prefix a:80]}
    - name: hr/g
      created: 2
      annotations: &closed {allowlist-source-range: 10.0.0.0/8}
      rules: [h.x.io /admins Prefix g:80, h.x.io /admin Prefix g:80, h.x.io /%61dmin/login Exact g:80, h.x.io /.well-known Prefix g:80]
    - {name: demo/admin, created: 3, annotations: *closed, rules: [h.x.io /admin Prefix a:80]}
    - {name: third/t, created: 4, rules: [h.x.io /admins/x Prefix t:80]}
    expect:
      hosts:
        h.x.io:
          owner: demo
          certificates: []
          routes:
          - prefix /admins/x -> 503
          - prefix /admins -> hr/g:80
          - prefix /admin -> demo/a:80
          - prefix /admin -> 503
          - exact /%61dmin/login -> 503
          - prefix / -> demo/a:80
          - prefix /.well-known -> 503
      findings:
      - "Ingress/hr/g Warning PathConflict: spec.rules[1] ... taken by Ingress demo/admin"
      - "Ingress/hr/g Warning PathConflict: spec.rules[2] ... of Ingress demo/admin"
      - "Ingress/hr/g Warning PathConflict: spec.rules[3] ... ACME"
      - "Ingress/third/t Warning PathConflict: ... of Ingress hr/g"
  A non-owner cannot change host settings:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /a Prefix a:80]}
    - {name: hr/g, created: 2, annotations: {app-root: /g, server-alias: g.x.io, use-regex: "true"}, tls: [{secretName: site}], rules: [h.x.io /ggg.* Prefix g:80]}
    - {name: hr/m, created: 2, annotations: {auth-tls-secret: hr/ca}, rules: [h.x.io /m Prefix g:80]}
    - {name: hr/p, created: 2, annotations: {ssl-passthrough: "true"}, rules: [h.x.io / Prefix g:80]}
    expect:
      hosts:
        g.x.io: {owner: hr, certificates: []}
        h.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/ggg -> 503", prefix /a -> demo/a:80, prefix /m -> disabled, prefix / -> disabled]}
      resources: {host/tcp/443/h.x.io: {tls: {terminate: {clientAuth: null}}}}
      findings:
      - "Ingress/hr/g Warning PathConflict: ... regex mode"
      - "Ingress/hr/g Warning PathConflict: ... app-root"
      - "Ingress/hr/g Warning HostConflict: ... server-alias"
      - "Ingress/hr/g Warning CertificateConflict: ... demo/a"
      - "Ingress/hr/m Warning Rejected: ... demo/a"
      - "Ingress/hr/p Warning Rejected: ... demo/a"
  A long regex does not rank a non-owner above the owner:
    ingresses:
    - {name: demo/a, created: 1, annotations: &regex {use-regex: "true"}, rules: [h.x.io / Prefix a:80, h.x.io /api Prefix a:80]}
    - {name: hr/g, created: 2, annotations: *regex, rules: [h.x.io /.*.*.*.* Prefix g:80, h.x.io /api/.* Prefix g:80, h.x.io /g/.* Prefix g:80, h.x.io /g/.*/x Prefix g:80]}
    expect:
      hosts:
        h.x.io:
          owner: demo
          certificates: []
          routes:
          - regex (?i)/api -> demo/a:80
          - regex (?i)/api/.* -> hr/g:80
          - regex (?i)/g/.*/x -> hr/g:80
          - regex (?i)/g/.* -> hr/g:80
          - regex (?i)/ -> demo/a:80
          - regex (?i)/.*.*.*.* -> hr/g:80
  Among non-owners, an exact path with a dot and an older prefix with a trailing slash keep their requests:
    ingresses:
    - {name: demo/a, created: 1, annotations: *regex, rules: [h.x.io / Prefix a:80]}
    - {name: hr/g, created: 2, rules: [h.x.io /v1.0 Prefix g:80, h.x.io /dir/ Prefix g:80]}
    - {name: hr/m, created: 3, annotations: *regex, rules: [h.x.io /v1.0 Exact m:80, h.x.io /dir/ Prefix m:80]}
    expect:
      hosts:
        h.x.io:
          owner: demo
          certificates: []
          routes:
          - regex (?i)/v1\.0$ -> hr/m:80
          - regex (?i)/v1\.0 -> hr/g:80
          - regex (?i)/v1\.0 -> hr/m:80
          - regex (?i)/dir/ -> hr/g:80
          - regex (?i)/dir/ -> hr/m:80
          - regex (?i)/dir$ -> hr/g:80
          - regex (?i)/ -> demo/a:80
      findings: [Ingress/hr/g Note RegexMode]
  A non-owner cannot shadow a wildcard:
    ingresses:
    - {name: demo/a, created: 1, rules: ["*.x.io / Prefix a:80"]}
    - {name: hr/g, created: 2, rules: [h.x.io /g Prefix g:80]}
    expect:
      hosts: {"*.x.io": {owner: demo, certificates: [], routes: [prefix / -> demo/a:80]}}
      findings: [Ingress/hr/g Warning HostConflict]
  A shorter path of a non-owner does not take the requests of its protected regex:
    ingresses:
    - {name: demo/a, created: 1, annotations: *regex, rules: [h.x.io / Prefix a:80]}
    - {name: hr/open, created: 2, rules: [h.x.io /g/docs Prefix g:80]}
    - {name: hr/g, created: 3, annotations: {use-regex: "true", allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io /g/.*/private Prefix g:80]}
    expect:
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: ["regex (?i)/g/docs -> 503", "regex (?i)/g/.*/private -> hr/g:80", "regex (?i)/ -> demo/a:80"]}
      findings: ["Ingress/hr/open Warning PathConflict: ... regex of Ingress hr/g", Ingress/hr/open Note RegexMode]
  A path does not bypass a protected regex of its namespace on a host without regex mode:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io /a Prefix a:80]}
    - {name: hr/open, created: 2, rules: [h.x.io /g Prefix g:80]}
    - {name: hr/closed, created: 3, annotations: {use-regex: "true", allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io /g/.*/x Prefix g:80]}
    expect:
      actions: {h.x.io prefix /g: {action: {respond: 503}}}
      findings:
      - Ingress/hr/open Warning PathConflict ... would bypass a regex of Ingress hr/closed
      - Ingress/hr/closed Warning PathConflict ... regex mode
