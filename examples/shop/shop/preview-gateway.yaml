# A Gateway for one host. Under `up`, its ports 80 and 443 stand for the HTTP and HTTPS ports that `up` prints.
# Whatever its age, it takes this host from blog/catch-all.yaml, whose default backend serves only unclaimed hosts.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: preview
  namespace: shop
  creationTimestamp: "2026-01-02T00:00:00Z"
spec:
  gatewayClassName: scalws
  listeners:
  - name: http
    port: 80
    protocol: HTTP
    hostname: preview.example.com
  - name: https
    port: 443
    protocol: HTTPS
    hostname: preview.example.com
    tls:
      certificateRefs: [{name: preview-tls}]
