# The next version of the shop's pages, for the traffic split in preview-routes.yaml.
apiVersion: v1
kind: Service
metadata:
  name: web-next
  namespace: shop
spec:
  ports:
  - name: http
    port: 80
    targetPort: 19080
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: web-next-1
  namespace: shop
  labels:
    kubernetes.io/service-name: web-next
addressType: IPv4
ports:
- name: http
  port: 19080
  protocol: TCP
endpoints:
- addresses: [127.0.10.3]
  conditions: {ready: true}
  targetRef: {kind: Pod, name: web-next-a, namespace: shop}
