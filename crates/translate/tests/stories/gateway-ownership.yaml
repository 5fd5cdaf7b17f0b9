services: {a/web: [10.0.0.1], b/web: [10.0.0.2], infra/web: [10.0.0.3]}
certificates: {infra/cert: ["*.x.io"]}
configMaps: {infra/ca: {ca.crt: CA}}
stories:
  without a listener hostname, each name belongs to the namespace of its oldest route:
    gatewayApi:
      Gateway/infra/g: &open
        created: 1
        gatewayClassName: scalws
        listeners: [{name: l, port: 80, protocol: HTTP, allowedRoutes: &all {namespaces: {from: All}}}]
      HTTPRoute/a/r: &first {created: 2, parentRefs: &g [{name: g, namespace: infra}], hostnames: [h.x.io, "*.y.io"], rules: &web [{backendRefs: [{name: web, port: 80}]}]}
      HTTPRoute/b/r: &second {created: 3, parentRefs: *g, hostnames: [h.x.io, deep.below.y.io], rules: *web}
    expect:
      hosts: {"*:80": {owner: infra, routes: [only h.x.io prefix / -> a/web:80, only **.y.io prefix / -> a/web:80]}}
      conditions: [HTTPRoute/b/r on g Accepted=false HostnameConflict]
      attached: {Gateway/infra/g#l: 1}
      findings:
        - "HTTPRoute/b/r Warning Rejected ... HTTPRoute a/r claims *.y.io, which covers it"
        - "HTTPRoute/b/r Warning HostConflict ... HTTPRoute a/r claims it"

  crossNamespacePaths lets routes share a name:
    fleet: {tenancy: {crossNamespacePaths: true}}
    gatewayApi: {Gateway/infra/g: *open, HTTPRoute/a/r: *first, HTTPRoute/b/r: *second}
    expect:
      attached: {Gateway/infra/g#l: 2}

  a listener's hostname is delegated to the routes that it admits:
    gatewayApi:
      Gateway/infra/g: &wildcard
        created: 2
        gatewayClassName: scalws
        listeners: [{name: l, port: 80, protocol: HTTP, hostname: "*.x.io", allowedRoutes: *all}]
      HTTPRoute/a/r: *first
      HTTPRoute/b/r: *second
    expect:
      hosts: {"**.x.io:80": {owner: infra, routes: [h.x.io prefix / -> a/web:80, h.x.io prefix / -> b/web:80]}}

  an older Ingress keeps its host below a wildcard listener, and a newer one in another namespace gets no port:
    ingresses:
      - {name: a/old, created: 1, rules: [h.x.io / Prefix web:80]}
      - {name: b/new, created: 3, rules: [deep.new.x.io / Prefix web:80]}
    gatewayApi: {Gateway/infra/g: *wildcard, HTTPRoute/a/r: *first}
    expect:
      conditions: [HTTPRoute/a/r on g Accepted=false HostnameConflict]
      resources: {host/tcp/80/h.x.io: {owner: a}, host/tcp/80/deep.new.x.io: null, host/tcp/443/deep.new.x.io: null}
      findings:
        - "HTTPRoute/a/r Warning Rejected ... Ingress a/old claims it and is older or sorts first; remove the host from the Ingress"
        - "Ingress/b/new Warning HostConflict ... belongs to namespace infra, because Gateway infra/g claims *.x.io"

  an Ingress with only a default backend keeps the catch-all from a newer listener:
    ingresses: [{name: a/default, created: 1, default: "web:80"}]
    gatewayApi: {Gateway/infra/g: *open}
    expect:
      served: {Gateway/infra/g: Refused, Ingress/a/default: Full}
      findings: ["Gateway/infra/g Warning HostConflict ... Ingress a/default claims it"]

  a new Gateway cannot take a host by means of an old route:
    ingresses: [{name: b/i, created: 3, rules: [h.x.io / Prefix web:80]}]
    gatewayApi:
      Gateway/infra/g: {created: 4, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, allowedRoutes: *all}]}
      HTTPRoute/a/r: *first
    expect:
      findings: ["HTTPRoute/a/r Warning HostConflict ... Ingress b/i claims it"]

  Gateways of one namespace merge, unless they validate client certificates differently:
    gatewayApi:
      Gateway/infra/first: &https {created: 1, gatewayClassName: scalws, listeners: &tls [{name: l, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}]}
      Gateway/infra/second: *https
      Gateway/infra/strict:
        created: 2
        gatewayClassName: scalws
        listeners: *tls
        tls: {frontend: {default: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}}}
      Gateway/a/foreign: {created: 2, gatewayClassName: scalws, listeners: *tls}
      HTTPRoute/infra/open: {parentRefs: [{name: second}], rules: *web}
      HTTPRoute/infra/admin: {parentRefs: [{name: strict}], rules: [{matches: [{path: {value: /admin}}], backendRefs: [{name: web, port: 80}]}]}
    expect:
      hosts: {"*:443": {owner: infra, certificates: [infra/cert], routes: [prefix /admin -> disabled, prefix / -> infra/web:80]}}
      findings:
        - "Gateway/a/foreign Warning HostConflict ... Gateway infra/first claims it"
        - Gateway/a/foreign Warning ReferenceInvalid
        - Gateway/infra/first Note Merged
        - Gateway/infra/second Note Merged
        - "Gateway/infra/strict Warning HostConflict ... other settings for client certificates"
        - HTTPRoute/infra/admin Warning ListenerInvalid

  the budget counts Ingresses and routes together, and a route over it keeps its claims:
    fleet: {tenancy: {budget: {namespaces: {a: 10240}}}}
    ingresses: [{name: a/i, created: 1, rules: [i.x.io / Prefix web:80]}]
    gatewayApi: {Gateway/infra/g: *open, HTTPRoute/a/r: *first}
    expect:
      actions: {"*:80 only h.x.io prefix /": disabled}
      conditions: [HTTPRoute/a/r on g Accepted=false BudgetExceeded]
      findings: ["HTTPRoute/a/r Warning Rejected ... over its budget of 10 KiB"]

  the tracing defaults of the fleet apply to routes:
    fleet: {tracing: {enabled: true, trustIncomingSpan: false}}
    gatewayApi: {Gateway/infra/g: *open, HTTPRoute/a/r: *first}
    expect:
      actions: {"*:80 only h.x.io prefix /": {recording: {span: {ignoreIncoming: true}}}}

  the access control of the fleet applies to routes:
    fleet: {blockedSourceRanges: [192.0.2.0/24], globalAuth: {url: "http://sso.x.io/auth"}}
    gatewayApi:
      Gateway/infra/g: *open
      HTTPRoute/a/r:
        parentRefs: *g
        rules:
          - {backendRefs: &backend [{name: web, port: 80}], matches: [{path: {value: /}}, {path: {value: /.well-known/acme-challenge/a}}]}
          - backendRefs: *backend
            matches: [{path: {value: /.well-known/acme-challenge/b}}]
            filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplaceFullPath, replaceFullPath: /admin}}}]
    expect:
      actions:
        "*:80 prefix /": {policies: &both [scalws/default/fleet-auth], authExemptions: null}
        "*:80 prefix /.well-known/acme-challenge/a": {policies: *both, authExemptions: [[scalws/default/fleet-auth, acmeChallenges]]}
        "*:80 prefix /.well-known/acme-challenge/b": {policies: *both, authExemptions: null}

  a newer ListenerSet takes no name from an older route, with a wider or a narrower wildcard:
    gatewayApi:
      Gateway/a/g: {created: 1, gatewayClassName: scalws, allowedListeners: *all, listeners: [{name: l, port: 80, protocol: HTTP}]}
      HTTPRoute/a/r: {created: 2, parentRefs: [{name: g}], hostnames: ["*.x.io"], rules: *web}
      ListenerSet/b/s:
        created: 3
        parentRef: {name: g, namespace: a}
        listeners: [{name: wide, port: 80, protocol: HTTP, hostname: "*.io"}, {name: narrow, port: 80, protocol: HTTP, hostname: "*.h.x.io"}]
    expect:
      hosts: {"*:80": {owner: a, routes: [only **.x.io prefix / -> a/web:80]}, "**.io:80": {owner: b}}
      findings: ["ListenerSet/b/s Warning HostConflict: spec.listeners[1].hostname ... HTTPRoute a/r claims *.x.io"]

  crossNamespacePaths does not let a route on a wider listener take names from an older listener:
    fleet: {tenancy: {crossNamespacePaths: true}}
    gatewayApi:
      Gateway/infra/g: *open
      Gateway/a/g: {created: 1, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: "*.x.io"}]}
      HTTPRoute/b/r: {created: 2, parentRefs: *g, hostnames: [h.x.io], rules: *web}
    expect:
      hosts: {"*:80": {owner: infra}, "**.x.io:80": {owner: a}}
      findings: ["HTTPRoute/b/r Warning Rejected ... Gateway a/g claims *.x.io"]

  crossNamespacePaths does not let a route move a name of an older wildcard route to another listener:
    fleet: {tenancy: {crossNamespacePaths: true}}
    gatewayApi:
      Gateway/infra/g: *open
      HTTPRoute/a/r: {created: 1, parentRefs: *g, hostnames: ["*.x.io"], rules: *web}
      Gateway/b/g: {created: 2, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: "*.io"}]}
      HTTPRoute/b/r: {created: 3, parentRefs: [{name: g}], hostnames: [h.x.io], rules: *web}
    expect:
      findings: ["HTTPRoute/b/r Warning Rejected ... HTTPRoute a/r claims *.x.io"]

  an Ingress gets no port of a host that a listener of another namespace has on one:
    ingresses: [{name: b/i, created: 2, rules: [h.x.io / Prefix web:80]}]
    gatewayApi:
      Gateway/a/g: {created: 1, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: h.x.io}]}
    expect:
      resources: {host/tcp/80/h.x.io: {owner: a}, host/tcp/443/h.x.io: null}
      findings: ["Ingress/b/i Warning HostConflict ... it belongs to namespace a, because Gateway a/g claims it"]

  an Ingress keeps the port that an older listener of its namespace does not have:
    ingresses: [{name: a/i, created: 2, rules: [h.x.io / Prefix web:80]}]
    gatewayApi:
      Gateway/a/g: {created: 1, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: h.x.io}]}
    expect:
      resources: {host/tcp/80/h.x.io: {options: {strictSni: true}}, host/tcp/443/h.x.io: {options: null}}
      findings: ["Ingress/a/i Warning HostConflict ... is not served over HTTP, because Gateway a/g claims it"]

  merged Gateways say so, and are warned on this machine if they ask for infrastructure:
    gatewayApi:
      Gateway/a/external: {created: 1, gatewayClassName: scalws, listeners: &http [{name: l, port: 80, protocol: HTTP}]}
      Gateway/a/internal: &internal {created: 2, gatewayClassName: scalws, listeners: *http, infrastructure: {annotations: {lb/scheme: internal}}}
      HTTPRoute/a/admin: &admin {created: 3, parentRefs: [{name: internal}], hostnames: [admin.x.io], rules: *web}
    expect:
      findings:
        - "Gateway/a/external Note Merged ... Gateway a/internal"
        - "Gateway/a/internal Warning Merged ... is merged with one of Gateway a/external"
        - "Gateway/a/internal Note FieldIgnored: spec.infrastructure"

  a Gateway that asks a shared fleet for infrastructure is not served:
    inCluster: true
    fleet: {}
    gatewayApi:
      GatewayClass//scalws: {controllerName: scalws.io/gateway-controller, parametersRef: {group: scalws.io, kind: ProxyFleet, namespace: scalws, name: default}}
      Gateway/a/external: {created: 1, gatewayClassName: scalws, listeners: *http}
      Gateway/a/internal: *internal
      HTTPRoute/a/admin: *admin
    expect:
      hosts: {"*:80": {owner: a, routes: [only admin.x.io prefix / -> disabled]}}
      findings:
        - "Gateway/a/internal Warning Rejected: spec.infrastructure ... spec.parametersRef names a ProxyFleetTemplate"
        - "HTTPRoute/a/admin Warning ListenerInvalid"

  Ingresses that a wildcard listener covers do not keep out those of its namespace:
    ingresses:
      - {name: b/squatter, created: 3, rules: [h.x.io / Prefix web:80, "*.x.io / Prefix web:80"]}
      - {name: infra/own, created: 4, rules: [h.x.io / Prefix web:80, g.x.io / Prefix web:80]}
    gatewayApi: {Gateway/infra/g: *wildcard}
    expect:
      hosts:
        "**.x.io:80": {owner: infra}
        h.x.io: &own {owner: infra, certificates: [], routes: [prefix / -> infra/web:80]}
        g.x.io: *own
      findings:
        - "Ingress/b/squatter Warning HostConflict ... host h.x.io is not served: it belongs to namespace infra"
        - "Ingress/b/squatter Warning HostConflict ... Gateway infra/g claims *.x.io"

  a ListenerSet passes only the wildcards of its own Gateway:
    gatewayApi:
      Gateway/infra/private: *wildcard
      Gateway/infra/g: {created: 2, gatewayClassName: scalws, allowedListeners: *all, listeners: [{name: l, port: 80, protocol: HTTP, hostname: "*.y.io", allowedRoutes: *all}]}
      ListenerSet/b/s:
        created: 3
        parentRef: {name: g, namespace: infra}
        listeners: [{name: x, port: 80, protocol: HTTP, hostname: h.x.io}, {name: "y", port: 80, protocol: HTTP, hostname: h.y.io}]
      HTTPRoute/a/r: {created: 4, parentRefs: *g, hostnames: [h.y.io], rules: *web}
    expect:
      hosts: {"**.x.io:80": {owner: infra}, "**.y.io:80": {owner: infra}, "h.y.io:80": {owner: b}}
      findings:
        - "HTTPRoute/a/r Warning Rejected ... ListenerSet b/s claims it"
        - "ListenerSet/b/s Warning HostConflict: spec.listeners[0].hostname ... Gateway infra/private claims *.x.io"

  global authentication comes before the authorization service of a route:
    fleet: {globalAuth: {url: "http://sso.x.io/auth"}}
    gatewayApi:
      Gateway/infra/g: *open
      HTTPRoute/a/r:
        parentRefs: *g
        rules:
          - backendRefs: *backend
            retry: {attempts: 4294967296}
            filters: [{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}}, {type: CORS, cors: {}}]
    expect:
      actions: {"*:80 prefix /": {policies: ["a/r/HTTPRoute:0.1", scalws/default/fleet-auth, "a/r/HTTPRoute:0.0..."], authExemptions: null}}
      findings: [HTTPRoute/a/r Warning NoIdentityHeaders]

  with crossNamespacePaths a listener of another namespace gets a free port of a host, but none below a wildcard of its owner:
    fleet: {tenancy: {crossNamespacePaths: true}}
    gatewayApi:
      Gateway/a/g:
        created: 1
        gatewayClassName: scalws
        listeners:
          - {name: own, port: 80, protocol: HTTP, hostname: h.x.io}
          - {name: wildcard, port: 8080, protocol: HTTP, hostname: "*.x.io"}
          - {name: any, port: 8081, protocol: HTTP}
      Gateway/b/g:
        created: 2
        gatewayClassName: scalws
        listeners:
          - {name: wildcard, port: 8080, protocol: HTTP, hostname: h.x.io}
          - {name: any, port: 8081, protocol: HTTP, hostname: h.x.io}
          - {name: free, port: 8082, protocol: HTTP, hostname: h.x.io}
    expect:
      resources: {host/tcp/8080/h.x.io: null, host/tcp/8081/h.x.io: {}, host/tcp/8082/h.x.io: {}}
      findings: [Gateway/b/g Warning HostConflict]

  a listener for a name isolates it from an older route on a wildcard listener of its namespace:
    gatewayApi:
      Gateway/a/wide: {created: 1, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: "*.x.io"}]}
      HTTPRoute/a/old: {created: 1, parentRefs: [{name: wide}], hostnames: [h.x.io], rules: *web}
      Gateway/a/exact: {created: 2, gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: h.x.io}]}
    expect:
      resources: {host/tcp/80/h.x.io: {owner: a}}
      served: {Gateway/a/wide: Full, Gateway/a/exact: Full, HTTPRoute/a/old: Refused}
      findings:
        - HTTPRoute/a/old Warning HostConflict ... more specific listeners take all its hostnames
        - HTTPRoute/a/old Note HostConflict ... gets no traffic for host h.x.io

  routes without any hostname are served for one namespace only:
    gatewayApi:
      Gateway/infra/g: *open
      HTTPRoute/a/r: &older {created: 2, parentRefs: *g, rules: *web}
      HTTPRoute/b/r: &newer {created: 3, parentRefs: *g, rules: *web}
    expect:
      conditions: [HTTPRoute/b/r on g Accepted=false HostnameConflict]
      findings: [HTTPRoute/b/r Warning Rejected ... it belongs to namespace a]

  crossNamespacePaths lets routes without any hostname share the listener:
    fleet: {tenancy: {crossNamespacePaths: true}}
    gatewayApi: {Gateway/infra/g: *open, HTTPRoute/a/r: *older, HTTPRoute/b/r: *newer}
    expect:
      attached: {Gateway/infra/g#l: 2}

  a name that a Gateway has on another port does not fall to the routes that its catch-all admits:
    gatewayApi:
      Gateway/infra/g:
        gatewayClassName: scalws
        listeners: [{name: l, port: 80, protocol: HTTP, allowedRoutes: *all}, {name: own, port: 8081, protocol: HTTP, hostname: h.x.io}]
      HTTPRoute/a/r: *older
    expect:
      resources: {"fragment/Gateway/infra/g/*/h.x.io:80:unused": {actions: []}}
