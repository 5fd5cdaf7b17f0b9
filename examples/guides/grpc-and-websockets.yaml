# See docs/guides/grpc-and-websockets.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: orders
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: GRPC
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
spec:
  ingressClassName: scalws
  tls: [{hosts: [orders.example.com], secretName: example-tls}]
  rules:
  - host: orders.example.com
    http:
      paths:
      - {path: /shop.Orders, pathType: Prefix, backend: {service: {name: orders, port: {number: 9000}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: orders, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [orders.example.org]
  rules:
  - matches: [{method: {service: shop.Orders}}]
    backendRefs: [{name: orders, port: 9000}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: chat
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/proxy-read-timeout: "3600"
spec:
  ingressClassName: scalws
  tls: [{hosts: [chat.example.com], secretName: example-tls}]
  rules:
  - host: chat.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: chat, port: {number: 80}}}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: idle-hour, namespace: shop}
spec:
  timeouts: {idleSeconds: 3600}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: chat, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [chat.example.org]
  rules:
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: idle-hour}
    backendRefs: [{name: chat, port: 80}]
