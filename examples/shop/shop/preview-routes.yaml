# The next version of the pages gets a fifth of the requests, and all that ask for it in a header.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: preview
  namespace: shop
spec:
  parentRefs: [{name: preview}]
  rules:
  - matches:
    - headers: [{name: x-version, value: next}]
    backendRefs: [{name: web-next, port: 80}]
  - backendRefs:
    - {name: web, port: 80, weight: 80}
    - {name: web-next, port: 80, weight: 20}
---
# A second route for the same host. The longer prefix wins, and the backend does not see it.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: preview-api
  namespace: shop
spec:
  parentRefs: [{name: preview}]
  rules:
  - matches:
    - path: {type: PathPrefix, value: /api}
    filters:
    - type: URLRewrite
      urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}
    backendRefs: [{name: api, port: 80}]
