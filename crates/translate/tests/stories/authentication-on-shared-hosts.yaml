# The routes of a shared host deny the requests for authentication and keys. Those of any other unassigned host deny
# the requests of other namespaces.
services: {a/web: [10.0.0.1], b/web: [10.0.0.2]}
stories:
  every URL on a shared host gets a warning, and takes no path from anybody:
    fleet: {tenancy: {crossNamespacePaths: true}, globalAuth: {url: "https://id.x.io/auth"}}
    gatewayApi:
      RoutePolicy/a/keys: {jwt: {issuer: i, audiences: [a], jwks: {url: "https://id.x.io/keys"}}}
      RoutePolicy/a/login: {externalAuth: {url: "https://id.x.io/auth"}}
      RoutePolicy/a/outside: {externalAuth: {url: "https://elsewhere.x.io/auth"}}
    ingresses: &ingresses
    - {name: a/id, created: 1, annotations: {server-alias: sso.x.io}, rules: [id.x.io / Prefix web:80]}
    - {name: a/named, created: 1, annotations: {auth-url: "https://sso.x.io/auth"}, rules: [h.x.io / Prefix web:80]}
    - {name: a/own, created: 1, annotations: {auth-url: "https://$host/auth"}, rules: [id.x.io /app Prefix web:80]}
    - {name: b/i, created: 2, rules: [id.x.io /auth Prefix web:80]}
    expect:
      actions: &shared
        id.x.io prefix /: {sharedHost: true}
        id.x.io prefix /auth: {sharedHost: true, action: {forward: {}}}
        sso.x.io prefix /auth: {sharedHost: true}
      findings:
      - Ingress/a/named Warning AuthHostShared ... sso.x.io
      - Ingress/a/own Warning AuthHostShared ... id.x.io
      - "ProxyFleet/scalws/default Warning AuthHostShared: spec.settings.globalAuth.url ... tenancy.domains"
      - RoutePolicy/a/keys Warning AuthHostShared
      - RoutePolicy/a/login Warning AuthHostShared

  a domain for all teams leaves its hosts shared:
    fleet: {tenancy: {crossNamespacePaths: true, domains: [{domain: x.io, namespaceSelector: {matchExpressions: [{key: k, operator: DoesNotExist}]}}]}}
    ingresses: *ingresses
    expect:
      actions: *shared
      findings: [Ingress/a/named Warning AuthHostShared, Ingress/a/own Warning AuthHostShared]

  an assignment to named namespaces is a grant:
    fleet: {tenancy: {crossNamespacePaths: true, domains: [{domain: x.io, namespaces: [a, b]}]}}
    ingresses: *ingresses
    expect:
      actions: {id.x.io prefix /auth: {sharedHost: null}}

  the claim of another namespace does not make an own host shared:
    ingresses: *ingresses
    expect:
      actions: {id.x.io prefix /: {sharedHost: null}}
      findings: [Ingress/b/i Warning HostConflict]

  a listener with a hostname shares its hosts if it admits other namespaces:
    fleet: {tenancy: {domains: [{host: assigned.x.io, namespaces: [a]}]}}
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        listeners:
        - {name: open, port: 80, protocol: HTTP, hostname: "*.x.io", allowedRoutes: &all {namespaces: {from: All}}}
        - {name: own, port: 80, protocol: HTTP, hostname: own.y.io}
        - {name: any, port: 80, protocol: HTTP, allowedRoutes: *all}
      HTTPRoute/a/open:
        parentRefs: [{name: g, sectionName: open}]
        hostnames: [id.x.io, assigned.x.io]
        rules: &web [{backendRefs: [{name: web, port: 80}]}]
      HTTPRoute/a/own: {parentRefs: [{name: g, sectionName: own}], rules: *web}
      HTTPRoute/b/any: {parentRefs: [{name: g, namespace: a, sectionName: any}], hostnames: [b.z.io], rules: *web}
      RoutePolicy/b/open: {externalAuth: {url: "https://id.x.io/"}}
      RoutePolicy/b/assigned: {externalAuth: {url: "https://assigned.x.io/"}}
      RoutePolicy/b/own: {externalAuth: {url: "https://own.y.io/"}}
      RoutePolicy/b/any: {externalAuth: {url: "https://b.z.io/"}}
    expect:
      actions:
        "**.x.io:80 id.x.io prefix /": {sharedHost: true}
        "**.x.io:80 assigned.x.io prefix /": {sharedHost: null}
      findings: [RoutePolicy/b/open Warning AuthHostShared, RoutePolicy/b/own Warning AuthHostShared]

  a wildcard is shared if ListenerSets of other namespaces can take the names below it:
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        allowedListeners: *all
        listeners: [{name: l, port: 80, protocol: HTTP, hostname: "*.x.io"}]
      HTTPRoute/a/wildcard: {parentRefs: [{name: g}], rules: *web}
      HTTPRoute/a/named: {parentRefs: [{name: g}], hostnames: [id.x.io], rules: *web}
    expect:
      actions:
        "**.x.io:80 prefix /": {sharedHost: true}
        "**.x.io:80 id.x.io prefix /": {sharedHost: null}
