# Works the same.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: api
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/rewrite-target: /$2
spec:
  ingressClassName: nginx
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: "/api(/|$)(.*)", pathType: ImplementationSpecific, backend: {service: {name: web, port: {number: 80}}}}
---
# Differs: /manual is served, not redirected to /manual/.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: docs
  namespace: shop
spec:
  ingressClassName: nginx
  rules:
  - host: docs.example.com
    http:
      paths:
      - {path: /manual/, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
# Differs: the backend certificate is verified. The Service is not in this directory.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: payments
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
spec:
  ingressClassName: nginx
  rules:
  - host: pay.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: payments, port: {number: 443}}}}
---
# Refused until `migrate --write` converts the snippet.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/configuration-snippet: "allow 10.0.0.0/8; deny all;"
spec:
  ingressClassName: nginx
  rules:
  - host: admin.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
