# See docs/guides/client-address.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: whoami, namespace: shop}
spec:
  ingressClassName: scalws
  tls: [{hosts: [whoami.example.com], secretName: example-tls}]
  rules:
  - host: whoami.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
