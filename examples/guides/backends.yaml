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
---
apiVersion: v1
kind: Service
metadata: {name: cart, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart, namespace: shop, labels: {kubernetes.io/service-name: cart}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: [{addresses: [127.0.10.106]}, {addresses: [127.0.10.107]}]
---
apiVersion: v1
kind: Service
metadata: {name: pages, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: pages, namespace: shop, labels: {kubernetes.io/service-name: pages}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: [{addresses: [127.0.10.108]}]
---
# An application without a ready pod.
apiVersion: v1
kind: Service
metadata: {name: blog, namespace: shop}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: blog, namespace: shop, labels: {kubernetes.io/service-name: blog}}
addressType: IPv4
ports: [{name: http, port: 19080}]
endpoints: []
---
# One TLS server, which README.md starts. It has two Services, because a BackendTLSPolicy also applies to Ingresses.
apiVersion: v1
kind: Service
metadata: {name: ledger, namespace: shop}
spec:
  ports: [{name: https, port: 443}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: ledger, namespace: shop, labels: {kubernetes.io/service-name: ledger}}
addressType: IPv4
ports: [{name: https, port: 19443}]
endpoints: [{addresses: [127.0.0.1]}]
---
apiVersion: v1
kind: Service
metadata: {name: ledger-v2, namespace: shop}
spec:
  ports: [{name: https, port: 443}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: ledger-v2, namespace: shop, labels: {kubernetes.io/service-name: ledger-v2}}
addressType: IPv4
ports: [{name: https, port: 19443}]
endpoints: [{addresses: [127.0.0.1]}]
