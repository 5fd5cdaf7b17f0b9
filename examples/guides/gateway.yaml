# The Gateway of the guides' routes. Their hosts are below example.org, and those of the Ingresses below example.com.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public, namespace: shop}
spec:
  gatewayClassName: scalws
  listeners:
  - {name: http, port: 80, protocol: HTTP, hostname: "*.example.org"}
  - {name: https, port: 443, protocol: HTTPS, hostname: "*.example.org", tls: {certificateRefs: [{name: example-tls}]}}
