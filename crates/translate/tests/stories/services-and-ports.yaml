story: Ports match by name or number, or by target port with a note; a missing backend keeps its path and returns 503.
services: {demo/web: [10.0.0.1]}
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: udp}, spec: {ports: [{port: 53, protocol: UDP}]}}
ingresses:
- name: demo/p
  rules:
  - h.x.io /name Prefix web:http
  - h.x.io /number Prefix web:80
  - h.x.io /target Prefix web:8080
  - h.x.io /noport Prefix web:99
  - h.x.io /gone Prefix gone:80
  - h.x.io /udp Prefix udp:53
expect:
  hosts:
    h.x.io:
      owner: demo
      certificates: []
      routes:
      - prefix /number -> demo/web:80
      - prefix /target -> demo/web:80
      - prefix /noport -> 503
      - prefix /name -> demo/web:80
      - prefix /gone -> 503
      - prefix /udp -> 503
  backends: {"demo/web:80": ["10.0.0.1:8080"]}
  served: {Ingress/demo/p: Partly}
  findings:
  - "Ingress/demo/p Warning PortNotFound: spec.rules[3].http.paths[0].backend.service.port: ... available: http 80"
  - "Ingress/demo/p Warning ServiceNotFound: spec.rules[4].http.paths[0].backend.service.name: ... demo/gone"
  - "Ingress/demo/p Warning PortNotFound: spec.rules[5].http.paths[0].backend.service.port: ... not TCP"
  - "Ingress/demo/p Note PortByTarget: spec.rules[2].http.paths[0].backend.service.port: ... using port 80"
