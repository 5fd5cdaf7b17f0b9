services: {a/web: [10.0.0.1], b/web: [10.0.0.2]}
configMaps: {a/ca: {ca.crt: CA}}
stories:
  an invalid rule returns 500 for at least its own requests, and the other rules are served:
    gatewayApi:
      Gateway/a/g: &gateway {gatewayClassName: scalws, listeners: [{name: l, port: 80, protocol: HTTP, hostname: h.x.io}]}
      HTTPRoute/a/r:
        parentRefs: &g [{name: g}]
        rules:
          - {backendRefs: &web [{name: web, port: 80}]}
          - {backendRefs: *web, matches: [{path: {value: /1}, clientAddress: 10.0.0.0/8}]}
          - {backendRefs: *web, matches: [{path: {value: /2}}], filters: [{type: JWT}]}
          - {backendRefs: *web, matches: [{path: {value: /3}}], filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: Host, value: x}]}}]}
          - {backendRefs: *web, matches: [{path: {type: RegularExpression, value: "/4/a("}}]}
          - {backendRefs: *web, matches: [{path: {type: Exact, value: /5}}], filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}]}
          - {backendRefs: *web, matches: [{path: {value: /6}}], filters: [{type: CORS, cors: {}, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}}]}
    expect:
      hosts:
        h.x.io:80:
          owner: a
          routes: [exact /5 -> 500, regex /4/a -> 500, prefix /1 -> 500, prefix /2 -> 500, prefix /3 -> 500, prefix /6 -> 500, prefix / -> a/web:80]
      conditions: [HTTPRoute/a/r on g PartiallyInvalid=true UnsupportedValue]
      findings:
        - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[1].matches[0].clientAddress: unknown field ... the rule returns 500"
        - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[2].filters[0].type: unknown filter"
        - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[3].filters[0] ... URLRewrite"
        - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[4].matches[0].path.value ... does not parse"
        - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[5] ... only a prefix match"
        - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[6].filters[0] ... and no other"

  an unknown path type covers the requests of every known one:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r:
        parentRefs: *g
        rules: [{backendRefs: *web}, {backendRefs: *web, matches: [{path: {type: Future, value: /p/}}]}]
    expect:
      hosts: {"h.x.io:80": {owner: a, routes: [regex /p -> 500, prefix / -> a/web:80]}}
      findings: [HTTPRoute/a/r Warning RuleInvalid ... is not Exact]

  an authorization service that is not granted closes its rule, and a mirror is only dropped:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r:
        parentRefs: *g
        rules:
          - {backendRefs: *web, filters: [{type: RequestMirror, requestMirror: {backendRef: &other {name: web, namespace: b, port: 80}}}]}
          - {backendRefs: *web, matches: [{path: {value: /admin}}], filters: [{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: *other}}]}
    expect:
      hosts: {"h.x.io:80": {owner: a, routes: [prefix /admin -> 500, prefix / -> a/web:80]}}
      members: {a/web:80: ["10.0.0.1:8080"]}
      conditions: [HTTPRoute/a/r on g ResolvedRefs=false RefNotPermitted]
      findings:
        - HTTPRoute/a/r Warning ReferenceInvalid ... requests are not mirrored
        - HTTPRoute/a/r Warning ReferenceInvalid ... the rule returns 500
        - HTTPRoute/a/r Warning NoIdentityHeaders

  a header modifier applies before the authorization that follows it:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r:
        parentRefs: *g
        rules:
          - backendRefs: *web
            filters:
              - &authorize {type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}}
              - {type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: X-Tenant, value: a}]}}
              - *authorize
    expect:
      actions:
        "h.x.io:80 prefix /":
          policies: ["a/r/HTTPRoute:0.0:", "a/r/HTTPRoute:0.2:"]
          action: {forward: {requestHeaders: null}}
      resources:
        "policy/a/r/HTTPRoute:0.0:": {external: {extAuthz: {requestHeaders: null}}}
        "policy/a/r/HTTPRoute:0.2:": {external: {extAuthz: {requestHeaders: {set: [[x-tenant, a]]}}}}
      findings:
        - HTTPRoute/a/r Warning NoIdentityHeaders ... filters[0].externalAuth.http.allowedResponseHeaders
        - HTTPRoute/a/r Warning NoIdentityHeaders ... filters[2]

  timeouts, retries, sessions and filters reach the proxy:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r:
        parentRefs: *g
        rules:
          - timeouts: {request: 1h30m, backendRequest: 1s500ms}
            retry: {codes: [503], attempts: 3, backoff: 100ms}
            sessionPersistence: {absoluteTimeout: 1h, cookie: {name: s, lifetimeType: Permanent}}
            filters:
              - {type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}, http: {path: /check/, allowedResponseHeaders: [X-User]}}}
              - {type: CORS, cors: {allowOrigins: ["https://*.X.io"]}}
            backendRefs:
              - {name: web, port: 80, weight: 9, filters: [{type: URLRewrite, urlRewrite: {hostname: b.x.io}}]}
              - {name: none, port: 80}
    expect:
      actions:
        "h.x.io:80 prefix /":
          policies: ["a/r/HTTPRoute:0.1", "a/r/HTTPRoute:0.0:"]
          action:
            forward:
              shares: [{pool: {weight: 9}}, {status: {status: 500, weight: 1}}]
              timeouts: {idleMs: 0, requestMs: 5400000, attemptMs: 1500}
              retries: 3
              options:
                bodyBytes: 0
                shareChanges: [{host: b.x.io}, {host: null}]
                retry: {onStatus: [503], sameMember: true, backoffMs: 100}
                balancing: {cookie: {name: s, maxAge: 3600, absoluteTimeout: 3600}}
      resources:
        "policy/a/r/HTTPRoute:0.0:": {external: {target: [{text: /check/}, target], responseHeaders: [x-user]}}
        "policy/a/r/HTTPRoute:0.1": {cors: {origins: ["https://*.x.io"], gatewayApi: true}}
      findings: ["HTTPRoute/a/r Warning ReferenceInvalid: spec.rules[0].backendRefs[1] ... Service a/none does not exist"]

  the oldest BackendTLSPolicy applies, and one for the port outranks one for the Service:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: &plain {parentRefs: *g, rules: [{backendRefs: *web}]}
      BackendTLSPolicy/a/whole: {created: 1, targetRefs: &service [{group: "", kind: Service, name: web}], validation: {hostname: whole.x.io, wellKnownCACertificates: System}}
      BackendTLSPolicy/a/port:
        created: 2
        targetRefs: &port [{group: "", kind: Service, name: web, sectionName: http}]
        validation: {hostname: port.x.io, caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}], subjectAltNames: [{type: URI, uri: "spiffe://x.io/web"}]}
      BackendTLSPolicy/a/late: {created: 3, targetRefs: *port, validation: {hostname: late.x.io, wellKnownCACertificates: System}}
    expect:
      resources: {pool/a/web/80/tls-...: {tls: {serverName: port.x.io, subjectAltNames: [{uri: "spiffe://x.io/web"}]}}, pool/a/web/80/: null}
      conditions: [BackendTLSPolicy/a/late on g Accepted=false Conflicted]
      findings: [BackendTLSPolicy/a/late Warning Rejected ... BackendTLSPolicy a/port]

  an invalid BackendTLSPolicy never falls back to plain text:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: *plain
      BackendTLSPolicy/a/p: {targetRefs: *service, validation: {hostname: x.io, caCertificateRefs: [{group: "", kind: ConfigMap, name: none}]}}
    expect:
      hosts: {"h.x.io:80": {owner: a, routes: [prefix / -> 500]}}
      conditions:
        - BackendTLSPolicy/a/p on g Accepted=false NoValidCACertificate
        - BackendTLSPolicy/a/p on g ResolvedRefs=false InvalidCACertificateRef
        - HTTPRoute/a/r on g ResolvedRefs=false BackendNotFound
      findings: [BackendTLSPolicy/a/p Warning Rejected, HTTPRoute/a/r Warning ReferenceInvalid ... BackendTLSPolicy a/p]

  a BackendTLSPolicy covers every way from an Ingress to its Service, whatever the annotations say:
    fleet: {defaultBackend: {serviceName: web}}
    services: {a/web: [10.0.0.1], scalws/web: [10.0.0.3]}
    ingresses:
      - {name: a/plain, rules: [plain.x.io / Prefix web:80]}
      - {name: a/annotated, annotations: {backend-protocol: HTTPS, proxy-ssl-name: other.x.io}, rules: [annotated.x.io / Prefix web:80]}
      - {name: a/pages, annotations: {default-backend: web, custom-http-errors: "503"}, rules: [pages.x.io / Prefix web:80]}
      - {name: a/main, rules: [main.x.io / Prefix none:80]}
      - {name: a/canary, annotations: {canary: "true", canary-weight: "10"}, rules: [main.x.io / Prefix web:80]}
    gatewayApi:
      BackendTLSPolicy/a/p: {targetRefs: *service, validation: {hostname: whole.x.io, wellKnownCACertificates: System}}
      BackendTLSPolicy/scalws/p: {targetRefs: *service, validation: {hostname: fleet.x.io, wellKnownCACertificates: System}}
    expect:
      resources:
        pool/a/web/80/tls-...: {tls: {serverName: whole.x.io}}
        pool/a/web/80/: null
        pool/scalws/web/80/tls-...: {tls: {serverName: fleet.x.io}}
        pool/scalws/web/80/: null
      findings: [Ingress/a/main Warning ServiceNotFound]

  an Ingress never falls back to plain text either:
    ingresses: [{name: a/i, rules: [h.x.io / Prefix web:80]}]
    gatewayApi:
      BackendTLSPolicy/a/p: {targetRefs: *service, validation: {hostname: x.io, caCertificateRefs: [{group: "", kind: ConfigMap, name: none}]}}
    expect:
      hosts: {h.x.io: {owner: a, certificates: [], routes: [prefix / -> 503]}}
      resources: {pool/a/web/80/: null}
      findings: [BackendTLSPolicy/a/p Warning Rejected, Ingress/a/i Warning ReferenceInvalid ... BackendTLSPolicy a/p]

  an external name needs the fleet's permission for the namespace of its Service:
    fleet: {tenancy: {externalNames: [a]}}
    objects:
      - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: files}, spec: {type: ExternalName, externalName: files.y.io}}
      - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: local}, spec: {type: ExternalName, externalName: localhost}}
      - {apiVersion: v1, kind: Service, metadata: {namespace: z, name: files}, spec: {type: ExternalName, externalName: files.y.io}}
    gatewayApi:
      Gateway/a/g: *gateway
      ReferenceGrant/z/all: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: a}], to: [{group: "", kind: Service}]}
      HTTPRoute/a/r:
        parentRefs: *g
        rules: [{backendRefs: [{name: files, port: 81}, {name: local, port: 81}, {namespace: z, name: files, port: 81}]}]
    expect:
      resources: {pool/a/files/81/: {members: {dns: {host: files.y.io, port: 81}}}, pool/a/local/81/: null, pool/z/files/81/: null}
      findings:
        - HTTPRoute/a/r Warning ReferenceInvalid ... "localhost"
        - HTTPRoute/a/r Warning ReferenceInvalid ... tenancy.externalNames

  external names and unknown application protocols are refused:
    objects:
      - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: external}, spec: {type: ExternalName, externalName: web.b.svc, ports: [{port: 80}]}}
      - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: typed}, spec: {ports: [{name: a, port: 1, appProtocol: mysql}, {name: b, port: 2, appProtocol: https}]}}
    gatewayApi:
      Gateway/a/g: *gateway
      GRPCRoute/a/r:
        parentRefs: *g
        rules: [{matches: [{method: {method: Get}}], backendRefs: [{name: external, port: 80}, {name: typed, port: 1}, {name: typed, port: 2}]}]
    expect:
      hosts: {"h.x.io:80": {owner: a, routes: ["regex /[^/]+/Get$ -> 503"]}}
      findings:
        - GRPCRoute/a/r Warning ReferenceInvalid ... ExternalName
        - GRPCRoute/a/r Warning ReferenceInvalid ... appProtocol "mysql"
        - GRPCRoute/a/r Warning ReferenceInvalid ... add a BackendTLSPolicy
