# Static assets. The Service combines the endpoints of two slices.
apiVersion: v1
kind: Service
metadata:
  name: assets
  namespace: shop
spec:
  ports:
  - name: http
    port: 8080
    targetPort: 19080
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: assets-1
  namespace: shop
  labels:
    kubernetes.io/service-name: assets
addressType: IPv4
ports:
- name: http
  port: 19080
  protocol: TCP
endpoints:
- addresses: [127.0.10.21]
  conditions: {ready: true}
  targetRef: {kind: Pod, name: assets-a, namespace: shop}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: assets-2
  namespace: shop
  labels:
    kubernetes.io/service-name: assets
addressType: IPv4
ports:
- name: http
  port: 19080
  protocol: TCP
endpoints:
- addresses: [127.0.10.22]
  conditions: {ready: true}
  targetRef: {kind: Pod, name: assets-b, namespace: shop}
