story: Ready endpoints get traffic, and unset means ready; terminating ones only if none is ready; others never.
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: mix}, spec: {ports: [{name: http, port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: drain}, spec: {ports: [{name: http, port: 80}]}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: mix-1, labels: {kubernetes.io/service-name: mix}}
  addressType: IPv4
  ports: [{name: http, port: 8080}]
  endpoints:
  - {addresses: [10.0.0.81], conditions: {ready: true, serving: true, terminating: false}}
  - {addresses: [10.0.0.82], conditions: {ready: false, serving: true, terminating: true}}
  - {addresses: [10.0.0.83], conditions: {ready: false, serving: false, terminating: false}}
  - {addresses: [10.0.0.84]}
  - {addresses: [10.0.0.85], conditions: {ready: false}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: drain-1, labels: {kubernetes.io/service-name: drain}}
  addressType: IPv4
  ports: [{name: http, port: 8080}]
  endpoints:
  - {addresses: [10.0.0.86], conditions: {ready: false, serving: true, terminating: true}}
  - {addresses: [10.0.0.87], conditions: {ready: false, serving: false, terminating: true}}
  - {addresses: [10.0.0.88], conditions: {ready: false, serving: true, terminating: false}}
ingresses:
- {name: demo/p, rules: [mix.x.io / Prefix mix:80, drain.x.io / Prefix drain:80]}
expect:
  members: {"demo/mix:80": ["10.0.0.81:8080", "10.0.0.84:8080"], "demo/drain:80": ["10.0.0.86:8080"]}
