story: An unsupported annotation that is unsafe to ignore rejects the Ingress, which keeps its paths.
services: {demo/web: [10.0.0.1]}
ingresses:
- {name: demo/snippet, annotations: {nginx.ingress.kubernetes.io/configuration-snippet: "deny all;"}, rules: [s.x.io / Prefix web:80]}
- {name: demo/php, annotations: {nginx.ingress.kubernetes.io/backend-protocol: FCGI}, rules: [t.x.io / Prefix web:80]}
expect:
  hosts:
    s.x.io: {owner: demo, certificates: [], routes: [prefix / -> disabled]}
    t.x.io: {owner: demo, certificates: [], routes: [prefix / -> disabled]}
  members: {}
  findings: ["Ingress/demo/snippet Warning Rejected", "Ingress/demo/php Warning Rejected"]
