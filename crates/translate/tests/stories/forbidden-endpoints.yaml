story: Endpoints at loopback and metadata addresses are excluded and reported.
services: {demo/web: [127.0.0.1, 169.254.169.254, 10.0.0.1]}
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix web:80]}
expect:
  members: {"demo/web:80": ["10.0.0.1:8080"]}
  served: {Ingress/demo/p: Full}
  findings: ["Ingress/demo/p Warning EndpointRefused: ... 127.0.0.1:8080 (a loopback address), 169.254.169.254:8080"]
