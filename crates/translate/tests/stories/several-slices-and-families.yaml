story: Slices are merged without repeats, IPv6 is written in brackets, names are ignored, slices of others do not count.
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: web}, spec: {ports: [{name: http, port: 80}]}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.1]}, {addresses: [10.0.0.2]}]
  ports: [{name: http, port: 8000}]
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: web-2, labels: {kubernetes.io/service-name: web}}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.2]}, {addresses: [10.0.0.3], conditions: {ready: false}}]
  ports: [{name: http, port: 8000}]
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: web-6, labels: {kubernetes.io/service-name: web}}
  addressType: IPv6
  endpoints: [{addresses: ["fd00:10:244:0:0::e80"]}]
  ports: [{name: http, port: 8000}]
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: web-fqdn, labels: {kubernetes.io/service-name: web}}
  addressType: FQDN
  endpoints: [{addresses: [db.example.net]}]
  ports: [{name: http, port: 8000}]
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: other, name: web-1, labels: {kubernetes.io/service-name: web}}
  addressType: IPv4
  endpoints: [{addresses: [10.9.9.9]}]
  ports: [{name: http, port: 8000}]
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix web:80]}
expect:
  members: {"demo/web:80": ["10.0.0.1:8000", "10.0.0.2:8000", "[fd00:10:244::e80]:8000"]}
