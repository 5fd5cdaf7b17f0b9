story: A RoutePolicy gives Ingresses and HTTPRoutes error pages from a Service of its namespace.
services: {a/web: [10.0.0.1], a/pages: [10.0.0.2], b/web: [10.0.0.3], b/pages: [10.0.0.4], scalws/pages: [10.0.0.5]}
stories:
  routes inherit them, unless they opt out or use gRPC:
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io, allowedRoutes: {namespaces: {from: All}}}]}
      HTTPRoute/b/r:
        parentRefs: &g [{name: g, namespace: a}]
        rules:
        - {matches: [{path: {value: /page}}], backendRefs: &web [{name: web, port: 80}]}
        - {matches: [{path: {value: /api}}], backendRefs: *web, filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: none}}]}
      GRPCRoute/b/r: {parentRefs: *g, rules: [{matches: [{method: {service: s, method: m}}], backendRefs: *web}]}
      RoutePolicy/a/p:
        errorPages: &pages {statusCodes: [404, 503], backendRef: {name: pages, port: 80}}
        targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g}]
      RoutePolicy/b/none: &none {errorPages: {statusCodes: []}}
    expect:
      actions:
        h.x.io:80 prefix /page:
          action: {forward: {options: {errorPages: {pool: a/pages/80/, statuses: [404, 503], keepStatus: true, whenEmpty: null, headers: [[x-namespace, b]]}}}}
        h.x.io:80 prefix /api: {action: {forward: {options: {errorPages: null}}}}
        h.x.io:80 exact /s/m: {action: {forward: {options: {errorPages: null}}}}
      members: {"a/pages:80": ["10.0.0.2:8080"], "b/web:80": ["10.0.0.3:8080"]}

  annotations win over a policy, and a policy over the fleet:
    fleet: {defaultBackend: {serviceName: pages}, ingress: {defaults: {customHTTPErrors: [500]}}}
    gatewayApi:
      RoutePolicy/a/p: {errorPages: *pages}
      RoutePolicy/a/none: *none
    ingresses:
    - {name: a/policy, annotations: {scalws.io/policy: p}, rules: [h.x.io /policy Prefix web:80]}
    - {name: a/none, annotations: {scalws.io/policy: none, proxy-buffering: "on"}, rules: [h.x.io /none Prefix web:80]}
    - {name: a/own, annotations: {scalws.io/policy: p, custom-http-errors: "502"}, rules: [h.x.io /own Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /policy: {action: {forward: {options: {errorPages: {pool: a/pages/80/, statuses: [404, 503], keepStatus: true}}}}}
        h.x.io prefix /none: {action: {forward: {options: {errorPages: null}}}}
        h.x.io prefix /own: {action: {forward: {options: {errorPages: {pool: scalws/pages/80/, statuses: [502], keepStatus: null}}}}}

  an Ingress with a gRPC backend gets none:
    gatewayApi:
      RoutePolicy/a/p: {errorPages: *pages}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: p, backend-protocol: GRPC}, rules: [h.x.io / Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /: {action: {forward: {options: {errorPages: null}}}}
      members: {"a/web:80": ["10.0.0.1:8080"]}

  an unusable Service closes no route:
    objects:
    - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: far}, spec: {type: ExternalName, externalName: web.b.svc.cluster.local}}
    gatewayApi:
      RoutePolicy/a/far: {errorPages: {statusCodes: [503], backendRef: {name: far, port: 80}}}
      RoutePolicy/a/gone: {errorPages: {statusCodes: [503], backendRef: {name: gone, port: 80}}}
      RoutePolicy/a/port: {errorPages: {statusCodes: [503], backendRef: {name: pages, port: 81}}}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: "far,gone"}, rules: [h.x.io / Prefix web:80]}
    expect:
      members: {"a/web:80": ["10.0.0.1:8080"]}
      findings:
      - RoutePolicy/a/far Warning ExternalNameRefused ... spec.errorPages.backendRef
      - RoutePolicy/a/gone Warning ServiceNotFound ... Service a/gone does not exist
      - "RoutePolicy/a/port Warning PortNotFound ... Service a/pages has no TCP port 81 (available: "
