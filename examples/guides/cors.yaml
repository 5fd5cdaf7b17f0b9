# See docs/guides/cors.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: catalog
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/enable-cors: "true"
    nginx.ingress.kubernetes.io/cors-allow-origin: https://www.example.com
    nginx.ingress.kubernetes.io/cors-allow-methods: GET, PUT
    nginx.ingress.kubernetes.io/cors-allow-headers: Authorization, Content-Type
spec:
  ingressClassName: scalws
  tls: [{hosts: [catalog.example.com], secretName: example-tls}]
  rules:
  - host: catalog.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: catalog, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [catalog.example.org]
  rules:
  - filters:
    - type: CORS
      cors:
        allowOrigins: [https://www.example.com]
        allowMethods: [GET, PUT]
        allowHeaders: [Authorization, Content-Type]
        allowCredentials: true
    backendRefs: [{name: api, port: 80}]
