story: The port comes from the slice, joined by name; headless or not makes no difference.
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: svc}, spec: {clusterIP: None, ports: [{name: web, port: 9000, targetPort: 80}]}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: demo, name: manual-1, labels: {kubernetes.io/service-name: svc}}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.74], conditions: {ready: true}}, {addresses: [10.0.0.73]}]
  ports: [{name: other, port: 99}, {name: web, port: 81, protocol: TCP}]
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix svc:9000]}
expect:
  members: {"demo/svc:9000": ["10.0.0.73:81", "10.0.0.74:81"]}
