services: {demo/a: [10.0.0.1]}
stories:
  The oldest app-root wins, before other paths and after its own access control:
    ingresses:
    - {name: demo/a, created: 1, rules: [h.x.io / Exact a:80]}
    - {name: demo/b, created: 2, annotations: {app-root: /b, force-ssl-redirect: "true", allowlist-source-range: 10.0.0.0/8}, rules: [h.x.io]}
    - {name: demo/other, created: 3, annotations: {app-root: /c}, rules: [h.x.io]}
    - {name: demo/same, created: 3, annotations: {app-root: /b}, rules: [h.x.io]}
    expect:
      actions:
        h.x.io exact /: {action: {redirectTo: {status: 302, url: {target: [{text: /b}]}}}, toHttps: {status: 308}, policies: [demo/b/access]}
      findings: [Ingress/demo/b Note RedirectedToHttps ... trustedProxies, "Ingress/demo/other Warning PathConflict: ... demo/b"]
  The root never redirects to itself:
    ingresses:
    - {name: demo/a, annotations: {app-root: /}, rules: [h.x.io / Prefix a:80]}
    expect:
      hosts: {h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/a:80]}}
      findings: ["Ingress/demo/a Warning AnnotationIgnored: ... itself"]
  A rejected Ingress keeps the root, as does its redirect rule without paths:
    ingresses:
    - {name: demo/a, created: 1, annotations: {app-root: /a, permanent-redirect: "("}, rules: [h.x.io]}
    expect:
      hosts: {h.x.io: {owner: demo, certificates: [], routes: [exact / -> disabled, prefix / -> disabled]}}
      findings: ["Ingress/demo/a Warning Rejected: ... permanent-redirect"]
