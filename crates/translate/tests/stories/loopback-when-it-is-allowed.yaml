story: Loopback endpoints get traffic if the settings allow it; metadata addresses never do.
loopback: true
services: {demo/web: [127.0.0.1, 169.254.169.254]}
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix web:80]}
expect:
  members: {"demo/web:80": ["127.0.0.1:8080"]}
  findings: ["Ingress/demo/p Warning EndpointRefused: ... 169.254.169.254:8080"]
