story: An Ingress without class belongs to the default class; of two the newest counts.
services: {demo/web: [10.0.0.1]}
objects:
- apiVersion: networking.k8s.io/v1
  kind: IngressClass
  metadata: {name: older, creationTimestamp: "2024-01-01T00:00:00Z", annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}
  spec: {controller: example.com/other}
- apiVersion: networking.k8s.io/v1
  kind: IngressClass
  metadata: {name: newer, creationTimestamp: "2024-01-02T00:00:00Z", annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}
  spec: {controller: scalws.io/ingress-controller}
ingresses:
- {name: demo/none, class: null, rules: [none.x.io / Prefix web:80]}
expect:
  served: {Ingress/demo/none: Full}
