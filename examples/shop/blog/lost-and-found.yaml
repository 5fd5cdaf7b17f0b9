# The Service behind the default backend.
apiVersion: v1
kind: Service
metadata:
  name: lost-and-found
  namespace: blog
spec:
  ports:
  - name: http
    port: 80
    targetPort: 19080
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: lost-and-found-1
  namespace: blog
  labels:
    kubernetes.io/service-name: lost-and-found
addressType: IPv4
ports:
- name: http
  port: 19080
  protocol: TCP
endpoints:
- addresses: [127.0.20.9]
  conditions: {ready: true}
  targetRef: {kind: Pod, name: lost-and-found-a, namespace: blog}
