# A shared Gateway that admits namespaces by label, and a Gateway with its own fleet.
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: a, labels: {exposed: "yes"}}}
- apiVersion: gateway.networking.k8s.io/v1
  kind: Gateway
  metadata: {name: shared, namespace: infra}
  spec:
    gatewayClassName: scalws
    listeners:
    - name: http
      port: 80
      protocol: HTTP
      hostname: "*.shared.test"
      allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {exposed: "yes"}}}}
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: granted, namespace: a}
  spec:
    parentRefs: [{name: shared, namespace: infra}]
    hostnames: [granted.shared.test]
    rules: [{backendRefs: [{name: web, namespace: b, port: 80}]}]
# The API server of the tests serves this kind only in its older version.
- apiVersion: gateway.networking.k8s.io/v1beta1
  kind: ReferenceGrant
  metadata: {name: web, namespace: b}
  spec:
    from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: a}]
    to: [{group: "", kind: Service}]
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: unlabelled, namespace: b}
  spec:
    parentRefs: [{name: shared, namespace: infra}]
    hostnames: [unlabelled.shared.test]
    rules: [{backendRefs: [{name: web, port: 80}]}]
- apiVersion: scalws.io/v1alpha1
  kind: RoutePolicy
  metadata: {name: no-secret, namespace: a}
  spec:
    targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: protected}]
    basicAuth: {secretName: missing}
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: protected, namespace: a}
  spec:
    parentRefs: [{name: shared, namespace: infra}]
    hostnames: [protected.shared.test]
    rules: [{backendRefs: [{name: web, port: 80}]}]
- apiVersion: gateway.networking.k8s.io/v1
  kind: GatewayClass
  metadata: {name: dedicated}
  spec:
    controllerName: scalws.io/gateway-controller
    parametersRef: {group: scalws.io, kind: ProxyFleetTemplate, namespace: scalws-system, name: scalws-per-gateway}
- apiVersion: gateway.networking.k8s.io/v1
  kind: Gateway
  metadata: {name: own, namespace: b}
  spec:
    gatewayClassName: dedicated
    listeners: [{name: http, port: 8080, protocol: HTTP, hostname: granted.shared.test}]
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: own, namespace: b}
  spec:
    parentRefs: [{name: own}]
    rules: [{backendRefs: [{name: web, port: 80}]}]
