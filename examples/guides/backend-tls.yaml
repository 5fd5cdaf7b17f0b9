# See docs/guides/backend-tls.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: ledger
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/proxy-ssl-secret: shop/backend-ca
    nginx.ingress.kubernetes.io/proxy-ssl-name: ledger.shop.svc
spec:
  ingressClassName: scalws
  tls: [{hosts: [ledger.example.com], secretName: example-tls}]
  rules:
  - host: ledger.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: ledger, port: {number: 443}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: ledger-v2, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: ledger-v2}]
  validation:
    hostname: ledger.shop.svc
    caCertificateRefs: [{group: "", kind: ConfigMap, name: backend-ca}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: ledger, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [ledger.example.org]
  rules:
  - backendRefs: [{name: ledger-v2, port: 443}]
