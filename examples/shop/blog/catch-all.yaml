# The default backend for all other hosts.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: catch-all
  namespace: blog
  creationTimestamp: "2026-01-05T00:00:00Z"
spec:
  ingressClassName: nginx
  defaultBackend:
    service: {name: lost-and-found, port: {number: 80}}
