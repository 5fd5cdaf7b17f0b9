# See docs/guides/basic-authentication.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: staff-users
    nginx.ingress.kubernetes.io/auth-realm: Staff
spec:
  ingressClassName: scalws
  tls: [{hosts: [admin.example.com], secretName: example-tls}]
  rules:
  - host: admin.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: staff, namespace: shop}
spec:
  basicAuth: {secretName: staff-users, realm: Staff}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: admin, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [admin.example.org]
  rules:
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: staff}
    backendRefs: [{name: web, port: 80}]
