story: An Ingress that is refused for one alias keeps the others, so that they fall through to no wildcard.
services: {demo/web: [10.0.0.1]}
ingresses:
- {name: demo/p, annotations: {nginx.ingress.kubernetes.io/server-alias: "admin.x.io, ~^adm"}, rules: [h.x.io / Prefix web:80]}
expect:
  hosts:
    admin.x.io: {owner: demo, certificates: [], routes: [prefix / -> disabled]}
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> disabled]}
  findings: ["Ingress/demo/p Warning Rejected"]
