story: Class parameters select the fleet; hosts of different fleets do not conflict; a missing fleet rejects the Ingress.
services: {demo/web: [10.0.0.1], other/web: [10.0.0.2]}
objects:
- apiVersion: networking.k8s.io/v1
  kind: IngressClass
  metadata: {name: edge}
  spec:
    controller: scalws.io/ingress-controller
    parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: edge, name: second}
- apiVersion: networking.k8s.io/v1
  kind: IngressClass
  metadata: {name: lost}
  spec:
    controller: scalws.io/ingress-controller
    parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: nowhere, name: lost}
ingresses:
- {name: demo/p, created: 1, rules: [h.x.io / Prefix web:80]}
- {name: other/p, created: 2, class: edge, rules: [h.x.io / Prefix web:80]}
- {name: other/q, created: 2, class: lost, rules: [q.x.io / Prefix web:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80]}
    edge/second h.x.io: {owner: other, certificates: [], routes: [prefix / -> other/web:80]}
  served: {Ingress/demo/p: Full, Ingress/other/p: Full, Ingress/other/q: Refused}
  findings: ["Ingress/other/q Warning Rejected: spec.ingressClassName: ... ProxyFleet nowhere/lost"]
