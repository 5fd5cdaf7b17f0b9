story: Equivalent encodings of a path are the same path, with the same precedence.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2]}
ingresses:
- {name: demo/p, created: 1, rules: [h.x.io /a-b Prefix a:80, h.x.io /u@h Exact a:80, "h.x.io /%61%64%6d%69n Prefix a:80"]}
- {name: demo/q, created: 2, rules: [h.x.io /a%2Db Prefix b:80, h.x.io /u%40h Exact b:80, h.x.io /admin/x Prefix b:80]}
expect:
  hosts:
    h.x.io:
      owner: demo
      certificates: []
      routes:
      - exact /u@h -> demo/a:80
      - exact /u%40h -> demo/b:80
      - prefix /admin/x -> demo/b:80
      - prefix /%61%64%6d%69n -> demo/a:80
      - prefix /a-b -> demo/a:80
      - prefix /a%2Db -> demo/b:80
  served: {Ingress/demo/p: Full, Ingress/demo/q: Partly}
  findings:
  - "Ingress/demo/q Warning PathConflict: spec.rules[0].http.paths[0]: ... taken by Ingress demo/p"
  - "Ingress/demo/q Warning PathConflict: spec.rules[1].http.paths[0]: ... taken by Ingress demo/p"
