# See docs/guides/session-affinity.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: cart
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/affinity: cookie
    nginx.ingress.kubernetes.io/affinity-mode: persistent
    nginx.ingress.kubernetes.io/session-cookie-name: cart-session
spec:
  ingressClassName: scalws
  tls: [{hosts: [cart.example.com], secretName: example-tls}]
  rules:
  - host: cart.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: cart, port: {number: 80}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: cart, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [cart.example.org]
  rules:
  - sessionPersistence: {type: Cookie, cookie: {}}
    backendRefs: [{name: cart, port: 80}]
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: by-user, namespace: shop}
spec:
  loadBalancing: {algorithm: ConsistentHash, header: X-User}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: wishlist, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [wishlist.example.org]
  rules:
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: by-user}
    backendRefs: [{name: cart, port: 80}]
