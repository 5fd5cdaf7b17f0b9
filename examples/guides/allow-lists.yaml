# See docs/guides/allow-lists.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: intranet
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24, 2001:db8::/32
    nginx.ingress.kubernetes.io/denylist-source-range: 192.0.2.66
spec:
  ingressClassName: scalws
  tls: [{hosts: [intranet.example.com], secretName: example-tls}]
  rules:
  - host: intranet.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: staff-networks, namespace: shop}
spec:
  allowSourceRanges: [192.0.2.0/24, "2001:db8::/32"]
  denySourceRanges: [192.0.2.66/32]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: intranet, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [intranet.example.org]
  rules:
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: staff-networks}
    backendRefs: [{name: web, port: 80}]
