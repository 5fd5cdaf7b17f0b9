story: An unmatchable path is reported with a fix; its valid prefix returns 503 unless another route matches.
services: {demo/a: [10.0.0.1]}
ingresses:
- name: demo/p
  rules:
  - h.x.io /dots/../b ImplementationSpecific a:80
  - h.x.io /dot/./b ImplementationSpecific a:80
  - h.x.io /hidden/%2e%2e/b Prefix a:80
  - h.x.io /query?b=/c Prefix a:80
  - "h.x.io /hash#b Exact a:80"
  - h.x.io /above/%2e%2e/%2e%2e/.. ImplementationSpecific a:80
  - h.x.io /params/..;x/b ImplementationSpecific a:80
  - h.x.io /nul/a%00/b Prefix a:80
  - h.x.io /?root Exact a:80
  - h.x.io /query Prefix a:80
  - h.x.io / Prefix a:80
  - h.x.io /fine/%3F;x/100%/... ImplementationSpecific a:80
expect:
  hosts:
    h.x.io:
      owner: demo
      certificates: []
      routes:
      - prefix /fine/%3F;x/100%/... -> demo/a:80
      - prefix /hidden -> 503
      - prefix /params -> 503
      - prefix /query -> demo/a:80
      - prefix /query -> 503
      - prefix /above -> 503
      - prefix /dots -> 503
      - prefix /hash -> 503
      - prefix /dot -> 503
      - prefix /nul -> 503
      - prefix / -> demo/a:80
      - prefix / -> 503
  served: {Ingress/demo/p: Partly}
  findings:
  - 'Ingress/demo/p Warning PathInvalid: spec.rules[0].http.paths[0].path: ... write "/b"; unmatched paths below "/dots" return 503'
  - 'Ingress/demo/p Warning PathInvalid: spec.rules[1].http.paths[0].path: ... write "/dot/b"'
  - 'Ingress/demo/p Warning PathInvalid: spec.rules[2].http.paths[0].path: ... write "/b"'
  - "Ingress/demo/p Warning PathInvalid: spec.rules[3].http.paths[0].path: ... remove the query, or write %3F"
  - "Ingress/demo/p Warning PathInvalid: spec.rules[4].http.paths[0].path: ... '#' starts the URL fragment"
  - "Ingress/demo/p Warning PathInvalid: spec.rules[5].http.paths[0].path: ... above the root"
  - "Ingress/demo/p Warning PathInvalid: spec.rules[6].http.paths[0].path: ... ambiguous dot segments"
  - "Ingress/demo/p Warning PathInvalid: spec.rules[7].http.paths[0].path: ... control character"
  - "Ingress/demo/p Warning PathInvalid: spec.rules[8].http.paths[0].path: ... '?' starts the query"
