# See docs/guides/cert-manager.md, which quotes these objects.
apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata: {name: letsencrypt}
spec:
  acme:
    server: https://acme-v02.api.letsencrypt.org/directory
    privateKeySecretRef: {name: letsencrypt-account}
    solvers:
    - http01: {ingress: {ingressClassName: scalws}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: news
  namespace: shop
  annotations:
    cert-manager.io/cluster-issuer: letsencrypt
spec:
  ingressClassName: scalws
  tls: [{hosts: [news.example.com], secretName: news-com-tls}]
  rules:
  - host: news.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: news, namespace: shop}
spec:
  acme:
    server: https://acme-v02.api.letsencrypt.org/directory
    privateKeySecretRef: {name: news-account}
    solvers:
    - http01: {gatewayHTTPRoute: {parentRefs: [{kind: Gateway, name: news, namespace: shop}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: news
  namespace: shop
  annotations: {cert-manager.io/issuer: news}
spec:
  gatewayClassName: scalws
  listeners:
  - {name: http, port: 80, protocol: HTTP, hostname: news.example.org}
  - {name: https, port: 443, protocol: HTTPS, hostname: news.example.org, tls: {certificateRefs: [{name: news-org-tls}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: news, namespace: shop}
spec:
  parentRefs: [{name: news, sectionName: https}]
  rules:
  - backendRefs: [{name: web, port: 80}]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: wildcard, namespace: scalws-system}
spec:
  secretName: wildcard-tls
  dnsNames: ["*.example.com"]
  issuerRef: {kind: ClusterIssuer, name: letsencrypt-dns}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: help, namespace: shop}
spec:
  ingressClassName: scalws
  tls: [{hosts: [help.example.com]}]
  rules:
  - host: help.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
