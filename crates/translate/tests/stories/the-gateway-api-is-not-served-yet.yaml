story: Gateways and routes are reported as unsupported; other Gateway API kinds and Ingresses are unaffected.
services: {demo/web: [10.0.0.1]}
objects:
- apiVersion: gateway.networking.k8s.io/v1
  kind: Gateway
  metadata: {namespace: infra, name: edge}
  spec: {gatewayClassName: edge, listeners: [{name: http, port: 8082, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]}
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {namespace: demo, name: r}
  spec:
    parentRefs: [{name: edge, namespace: infra}, {name: own, sectionName: http}]
    hostnames: [hello.x.io]
    rules: [{matches: [{path: {type: Exact, value: /}}], backendRefs: [{name: web, port: 80}]}]
- apiVersion: gateway.networking.k8s.io/v1alpha2
  kind: TCPRoute
  metadata: {namespace: demo, name: t}
  spec: {parentRefs: [{name: edge}]}
- {apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: edge}, spec: {controllerName: scalws.io/gateway-controller}}
- {apiVersion: gateway.networking.k8s.io/v1beta1, kind: ReferenceGrant, metadata: {namespace: demo, name: g}, spec: {from: [], to: []}}
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix web:80]}
expect:
  conditions:
  - Gateway/infra/edge Accepted=false NotSupportedYet
  - HTTPRoute/demo/r infra/edge Accepted=false NotSupportedYet
  - HTTPRoute/demo/r demo/own#http Accepted=false NotSupportedYet
  - TCPRoute/demo/t demo/edge Accepted=false NotSupportedYet
  served: {Ingress/demo/p: Full, HTTPRoute/demo/r: Refused, Gateway/infra/edge: Refused, TCPRoute/demo/t: Refused}
