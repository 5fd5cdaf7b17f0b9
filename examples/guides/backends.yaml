# The Services of all guides. In place of pods, `--echo` starts an echo server on each endpoint.
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web, namespace: shop, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: [{addresses: [127.0.10.101]}]
---
apiVersion: v1
kind: Service
metadata: {name: web-next, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web-next, namespace: shop, labels: {kubernetes.io/service-name: web-next}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: [{addresses: [127.0.10.102]}]
---
apiVersion: v1
kind: Service
metadata: {name: api, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: api, namespace: shop, labels: {kubernetes.io/service-name: api}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: [{addresses: [127.0.10.103]}]
---
apiVersion: v1
kind: Service
metadata: {name: orders, namespace: shop}
spec:
  ports: [{name: grpc, port: 9000}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: orders, namespace: shop, labels: {kubernetes.io/service-name: orders}}
addressType: IPv4
ports: [{name: grpc, port: 19000}]
endpoints: [{addresses: [127.0.10.104]}]
---
apiVersion: v1
kind: Service
metadata: {name: chat, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: chat, namespace: shop, labels: {kubernetes.io/service-name: chat}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: [{addresses: [127.0.10.105]}]
---
# The default address of oauth2-proxy. If it does not run, an echo server takes its place and admits every request.
apiVersion: v1
kind: Service
metadata: {name: oauth2-proxy, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: oauth2-proxy, namespace: shop, labels: {kubernetes.io/service-name: oauth2-proxy}}
addressType: IPv4
ports: [{name: http, port: 4180}]
endpoints: [{addresses: [127.0.0.1]}]
