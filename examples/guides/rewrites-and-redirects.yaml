# See docs/guides/rewrites-and-redirects.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: store-api
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/rewrite-target: /$2
spec:
  ingressClassName: scalws
  tls: [{hosts: [store.example.com], secretName: example-tls}]
  rules:
  - host: store.example.com
    http:
      paths:
      - path: /api(/|$)(.*)
        pathType: ImplementationSpecific
        backend: {service: {name: api, port: {number: 80}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: store-api, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [store.example.org]
  rules:
  - matches: [{path: {type: PathPrefix, value: /api}}]
    filters:
    - type: URLRewrite
      urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}
    backendRefs: [{name: api, port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: old-store
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/permanent-redirect: https://store.example.com$request_uri
spec:
  ingressClassName: scalws
  rules:
  - host: old.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: old-store, namespace: shop}
spec:
  parentRefs: [{name: public}]
  hostnames: [old.example.org]
  rules:
  - filters:
    - type: RequestRedirect
      requestRedirect: {scheme: https, hostname: store.example.org, statusCode: 301}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: store-to-https, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: http}]
  hostnames: [store.example.org]
  rules:
  - filters:
    - type: RequestRedirect
      requestRedirect: {scheme: https, statusCode: 308}
