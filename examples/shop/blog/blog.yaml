# The blog uses a headless Service, so its addresses come only from the EndpointSlice.
apiVersion: v1
kind: Service
metadata:
  name: blog
  namespace: blog
spec:
  clusterIP: None
  ports:
  - name: http
    port: 80
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: blog-1
  namespace: blog
  labels:
    kubernetes.io/service-name: blog
addressType: IPv4
ports:
- name: http
  port: 19080
  protocol: TCP
endpoints:
- addresses: [127.0.20.1]
  conditions: {ready: true}
  targetRef: {kind: Pod, name: blog-a, namespace: blog}
