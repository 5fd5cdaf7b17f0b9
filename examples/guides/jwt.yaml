# See docs/guides/jwt.md, which quotes these objects.
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: tokens, namespace: shop}
spec:
  jwt:
    issuer: https://id.example.com
    audiences: [shop-api]
    jwks: {configMapName: token-keys}
    requiredClaims: [{claim: scope, values: [orders]}]
    claimsToHeaders: [{claim: sub, header: X-User}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: api
  namespace: shop
  annotations: {scalws.io/policy: tokens}
spec:
  ingressClassName: scalws
  tls: [{hosts: [api.example.com], secretName: example-tls}]
  rules:
  - host: api.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: api, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [api.example.org]
  rules:
  - matches: [{path: {type: Exact, value: /status}}]
    backendRefs: [{name: api, port: 80}]
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: tokens}
    backendRefs: [{name: api, port: 80}]
