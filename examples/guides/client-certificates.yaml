# See docs/guides/client-certificates.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: partners
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/auth-tls-secret: shop/client-ca
    nginx.ingress.kubernetes.io/auth-tls-match-cn: CN=billing(,|$)
spec:
  ingressClassName: scalws
  tls: [{hosts: [partners.example.com], secretName: example-tls}]
  rules:
  - host: partners.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: partners, namespace: shop}
spec:
  gatewayClassName: scalws
  tls:
    frontend:
      default:
        validation:
          caCertificateRefs: [{group: "", kind: ConfigMap, name: client-ca}]
  listeners:
  - name: https
    port: 443
    protocol: HTTPS
    hostname: partners.example.org
    tls: {certificateRefs: [{name: example-tls}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: partners, namespace: shop}
spec:
  parentRefs: [{name: partners}]
  hostnames: [partners.example.org]
  rules:
  - backendRefs: [{name: api, port: 80}]
