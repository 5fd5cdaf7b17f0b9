story: A slice without the Service port's name yields no endpoints and is reported; a single unnamed port matches the only port.
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: named}, spec: {ports: [{name: http, port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: bare}, spec: {ports: [{port: 80}]}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: named-1, labels: {kubernetes.io/service-name: named}}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.1]}]
  ports: [{name: web, port: 8080}]
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: bare-1, labels: {kubernetes.io/service-name: bare}}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.2]}]
  ports: [{name: web, port: 8080}]
ingresses:
- {name: demo/p, rules: [h.x.io /n Prefix named:80, h.x.io /b Prefix bare:80]}
expect:
  members: {"demo/named:80": [], "demo/bare:80": ["10.0.0.2:8080"]}
  findings: ["Ingress/demo/p Warning EndpointPortMismatch: ... demo/named"]
