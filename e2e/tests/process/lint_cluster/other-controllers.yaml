# The objects of other controllers. ScalWS would refuse the Ingresses, or fail to decode them.
kind: List
items:
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata:
    name: snippet
    namespace: other
    annotations: {nginx.ingress.kubernetes.io/configuration-snippet: "deny all;"}
  spec: {ingressClassName: nginx, defaultBackend: {service: {name: web, port: {number: 80}}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: no-class, namespace: other}
  spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: unreadable, namespace: other}, spec: {ingressClassName: nginx, rules: 7}}
- {apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: envoy}, spec: {controllerName: example.com/envoy}}
- apiVersion: gateway.networking.k8s.io/v1
  kind: Gateway
  metadata: {name: envoy, namespace: other}
  spec: {gatewayClassName: envoy, listeners: [{name: http, port: 80, protocol: HTTP}]}
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: envoy, namespace: other}
  spec: {parentRefs: [{name: envoy}], rules: [{backendRefs: [{name: web, port: 80}]}]}
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: unreadable, namespace: other}
  spec: {parentRefs: [{name: envoy}], hostnames: 7}
- apiVersion: gateway.networking.k8s.io/v1
  kind: HTTPRoute
  metadata: {name: mesh, namespace: other}
  spec: {parentRefs: [{group: "", kind: Service, name: web}], rules: [{backendRefs: [{name: web, port: 80}]}]}
- apiVersion: gateway.networking.k8s.io/v1
  kind: BackendTLSPolicy
  metadata: {name: web, namespace: other}
  spec:
    targetRefs: [{group: "", kind: Service, name: web}]
    validation: {hostname: web.test, caCertificateRefs: [{group: example.com, kind: Bundle, name: ca}]}
- apiVersion: scalws.io/v1alpha1
  kind: ProxyFleet
  metadata: {name: second, namespace: other, labels: {scalws.io/controller: second}}
  spec: {workload: {kind: Deployment, name: second}, settings: {unknown: true}}
