# A host without a certificate serves plain HTTP and does not redirect.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: assets
  namespace: shop
  creationTimestamp: "2026-01-02T00:00:00Z"
spec:
  ingressClassName: nginx
  rules:
  - host: assets.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service: {name: assets, port: {number: 8080}}
