story: The cluster IP and the topology hints of a Service port become member sets of their own.
ingresses: [{name: demo/a, rules: [h.x.io / Prefix web:80]}]
stories:
  the fallback has the port of the Service:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: 10.96.0.1, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1]}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
        "demo/web.fallback:80": ["10.96.0.1:80"]
  a Service without endpoints has a fallback:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: "fd00::1", ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints: []
    expect:
      members:
        "demo/web:80": []
        "demo/web.fallback:80": ["[fd00::1]:80"]
  no fallback without a selector:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {clusterIP: 10.96.0.1, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1]}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
  no fallback with a local traffic policy:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: 10.96.0.1, internalTrafficPolicy: Local, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1]}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
  no fallback to a forbidden address:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: 169.254.169.254, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1]}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
  no fallback that would reach a forbidden endpoint:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: 10.96.0.1, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1]}
      - {addresses: [100.100.100.200]}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
      findings: [Ingress/demo/a Warning EndpointRefused ... 100.100.100.200]
  a kind of hint counts if every ready endpoint has it:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: None, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1], hints: {forZones: [{name: a}, {name: b}], forNodes: [{name: n1}]}}
      - {addresses: [10.0.0.2], hints: {forZones: [{name: b}]}}
      - {addresses: [10.0.0.3], conditions: {ready: false}}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080", "10.0.0.2:8080"]
        "demo/web.zone.a:80": ["10.0.0.1:8080"]
        "demo/web.zone.b:80": ["10.0.0.1:8080", "10.0.0.2:8080"]
  an invalid name disables only its kind of hint:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: None, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1], hints: {forZones: [{name: a/b}], forNodes: [{name: n1.x.io}]}}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
        "demo/web.node.n1.x.io:80": ["10.0.0.1:8080"]
  terminating endpoints have no hints:
    objects:
    - apiVersion: v1
      kind: Service
      metadata: {namespace: demo, name: web}
      spec: {selector: {app: web}, clusterIP: None, ports: [{port: 80, targetPort: http}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: demo, name: web-1, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{port: 8080}]
      endpoints:
      - {addresses: [10.0.0.1], conditions: {ready: false, serving: true, terminating: true}, hints: {forZones: [{name: a}]}}
    expect:
      members:
        "demo/web:80": ["10.0.0.1:8080"]
