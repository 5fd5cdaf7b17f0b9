# Kubernetes stops updating the slices of a Service whose selector is removed, and the pods' addresses are reused.
ingresses:
- {name: a/i, annotations: {service-upstream: "true"}, rules: [h.x.io / Prefix web:80]}
stories:
  the pods in the old slice and in its mirror get no traffic, even through the cluster IP:
    objects:
    - &service {apiVersion: v1, kind: Service, metadata: {namespace: a, name: web}, spec: {clusterIP: 10.96.0.1, ports: [{port: 80}]}}
    - &old
      apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: a, name: old, labels: {kubernetes.io/service-name: web, endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}
      addressType: IPv4
      endpoints: [{addresses: [10.0.0.1], targetRef: {kind: Pod, name: p}}]
    - &unlabeled
      apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: a, name: mirror, labels: {kubernetes.io/service-name: web, endpointslice.kubernetes.io/managed-by: endpointslicemirroring-controller.k8s.io}}
      addressType: IPv4
      endpoints: &mixed [{addresses: [10.0.0.2], targetRef: {kind: Pod, name: q}}, {addresses: [10.9.0.1]}]
    expect:
      members: {"a/web:80": ["10.9.0.1:80"]}
      findings: [Ingress/a/i Warning EndpointRefused ... left over from a removed selector]
  a labeled mirror is left over by itself:
    objects:
    - *service
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {namespace: a, name: mirror, labels: {kubernetes.io/service-name: web, endpoints.kubernetes.io/managed-by: endpoint-controller}}
      addressType: IPv4
      endpoints: *mixed
    expect:
      members: {"a/web:80": ["10.9.0.1:80"]}
      findings: [Ingress/a/i Warning EndpointRefused ... left over from a removed selector]
  pods that an operator lists get traffic:
    ingresses: &plain [{name: a/i, rules: [h.x.io / Prefix web:80]}]
    objects: [*service, *unlabeled]
    expect:
      members: {"a/web:80": ["10.0.0.2:80", "10.9.0.1:80"]}
  the pods of a Service with a selector get traffic:
    ingresses: *plain
    objects:
    - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: web}, spec: {selector: {app: a}, ports: [{port: 80}]}}
    - *old
    expect:
      members: {"a/web:80": ["10.0.0.1:80"]}
