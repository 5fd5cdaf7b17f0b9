story: Only the routes of a Service's own namespace can have its endpoints ejected for 5xx.
services: {a/web: [10.0.0.1], b/web: [10.0.0.2]}
gatewayApi:
  Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io}]}
  ReferenceGrant/b/a: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: a}], to: [{group: "", kind: Service}]}
  HTTPRoute/a/r:
    parentRefs: [{name: g}]
    rules:
    - {backendRefs: [&web {name: web, port: 80}]}
    - {matches: [{path: {value: /other}}], backendRefs: [*web, {name: web, namespace: b, port: 80}]}
    - {matches: [{path: {value: /never}}], backendRefs: [*web], filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: never}}]}
  RoutePolicy/a/p: {ejectAfterErrors: 5, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g}]}
  RoutePolicy/a/never: {ejectAfterErrors: 0}
ingresses:
- {name: a/i, annotations: {scalws.io/policy: p}, rules: [i.x.io / Prefix web:80]}
expect:
  actions:
    i.x.io prefix /: {action: {forward: {options: {ejectAfterErrors: 5}}}}
    h.x.io:80 prefix /: {action: {forward: {options: {ejectAfterErrors: 5}}}}
    h.x.io:80 prefix /other: {action: {forward: {options: {ejectAfterErrors: null}}}}
    h.x.io:80 prefix /never: {action: {forward: {options: {ejectAfterErrors: null}}}}
  findings: [HTTPRoute/a/r Note FieldIgnored ... Service b/web is in another namespace]
