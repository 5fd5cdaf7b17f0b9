# See docs/guides/error-pages.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: blog
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/custom-http-errors: 404,502,503,504
    nginx.ingress.kubernetes.io/default-backend: pages
spec:
  ingressClassName: scalws
  tls: [{hosts: [blog.example.com], secretName: example-tls}]
  rules:
  - host: blog.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: blog, port: {number: 80}}}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: error-pages, namespace: shop}
spec:
  errorPages:
    statusCodes: [404, 502, 503, 504]
    backendRef: {name: pages, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: blog, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [blog.example.org]
  rules:
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: error-pages}
    backendRefs: [{name: blog, port: 80}]
