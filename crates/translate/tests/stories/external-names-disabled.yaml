story: An ExternalName Service outside the allowed namespaces gets no pool as a backend, a canary or a default backend.
fleet: {tenancy: {externalNames: [other]}}
services: {demo/web: [10.0.0.1]}
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: ext}, spec: {type: ExternalName, externalName: admin.shop.svc.cluster.local, ports: [{port: 80}]}}
ingresses:
- {name: demo/direct, rules: [a.x.io / Prefix ext:80]}
- {name: demo/pages, annotations: {default-backend: ext}, rules: [b.x.io / Prefix web:80]}
- {name: demo/canary, annotations: {canary: "true", canary-weight: "100"}, rules: [b.x.io / Prefix ext:80]}
- {name: demo/passthrough, annotations: {ssl-passthrough: "true"}, rules: [c.x.io / Prefix ext:80]}
expect:
  external: {}
  members: {"demo/web:80": ["10.0.0.1:8080"]}
  findings:
  - Ingress/demo/canary Warning ExternalNameRefused ... tenancy.externalNames
  - Ingress/demo/direct Warning ExternalNameRefused ... tenancy.externalNames
  - Ingress/demo/pages Warning ExternalNameRefused ... default-backend
  - Ingress/demo/passthrough Warning ExternalNameRefused ... tenancy.externalNames
