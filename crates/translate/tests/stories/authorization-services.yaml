# The externalAuth of a RoutePolicy can name a Service, such as a firewall.
services: {a/web: [10.0.0.1], a/waf: [10.0.0.2], platform/waf: [10.0.0.3]}
stories:
  every field reaches the resource, for an Ingress and for a route:
    gatewayApi:
      RoutePolicy/a/grpc:
        externalAuth:
          backendRef: {name: waf, port: 80}
          protocol: GRPC
          forwardBody: {maxBytes: 1048576, allowPartial: true}
          timeoutMilliseconds: 60000
        authRequestHeaders: {set: [{name: X-Key, value: k}]}
      RoutePolicy/a/http:
        externalAuth: {backendRef: {name: waf, port: 80}, path: /check, allowedHeaders: [Cookie], responseHeaders: [X-User]}
      Gateway/a/g: &gateway {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: g.x.io}]}
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules:
        - backendRefs: &web [{name: web, port: 80}]
          filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: http}}]
    ingresses: [{name: a/i, annotations: {scalws.io/policy: grpc}, rules: [h.x.io / Prefix web:80]}]
    expect:
      members: {"a/web:80": ["10.0.0.1:8080"], "a/waf:80": ["10.0.0.2:8080"]}
      actions:
        h.x.io prefix /: {policies: [a/grpc/RoutePolicy]}
        g.x.io:80 prefix /: {policies: [a/http/RoutePolicy]}
      resources:
        pool/a/waf/80/h2: {protocol: h2}
        policy/a/grpc/RoutePolicy:
          external: {pool: a/waf/80/h2, timeoutMs: 60000, secretHeaders: ..., extAuthz: {grpc: true, bodyBytes: 1048576, partialBody: true}}
        policy/a/http/RoutePolicy:
          external:
            {pool: a/waf/80/, target: [{text: /check}, target], responseHeaders: [x-user], extAuthz: {grpc: null, allowedHeaders: [cookie], bodyBytes: null}}
  a required firewall runs before a login, and only ACME challenges skip it:
    fleet:
      globalAuth: {url: "http://sso.y.io/"}
      noAuthPaths: [/.well-known/acme-challenge, /oauth2]
      tenancy: {requiredPolicies: [{policy: platform/waf, domain: x.io}]}
    gatewayApi:
      RoutePolicy/platform/waf: {externalAuth: {backendRef: {name: waf, port: 80}}}
    ingresses:
    - name: a/i
      annotations: {auth-url: "http://own.y.io/", satisfy: any}
      rules: [h.x.io / Prefix web:80, h.x.io /oauth2 Prefix web:80, h.x.io /.well-known/acme-challenge Prefix web:80]
    expect:
      actions:
        h.x.io prefix /: {policies: &chain [platform/waf/RoutePolicy, a/i/access, scalws/default/fleet-auth], authExemptions: null}
        h.x.io prefix /oauth2: {policies: *chain, authExemptions: [[a/i/access, all], [scalws/default/fleet-auth, all]]}
        h.x.io prefix /.well-known/acme-challenge:
          authExemptions: [[platform/waf/RoutePolicy, acmeChallenges], [a/i/access, acmeChallenges], [scalws/default/fleet-auth, acmeChallenges]]
      findings: [Ingress/a/i Note PolicyRequired]
  it does not replace global authentication, even where the namespace may opt out:
    fleet: {globalAuth: {url: "http://sso.y.io/"}, tenancy: {globalAuthOptOut: [a]}}
    gatewayApi:
      RoutePolicy/a/waf: &own {externalAuth: {backendRef: {name: waf, port: 80}}}
      Gateway/a/g: *gateway
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules: [{backendRefs: *web, filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: waf}}]}]
    ingresses: &ingress [{name: a/i, annotations: {scalws.io/policy: waf}, rules: [h.x.io / Prefix web:80]}]
    expect:
      actions:
        h.x.io prefix /: {policies: [a/waf/RoutePolicy, scalws/default/fleet-auth], authExemptions: null}
        g.x.io:80 prefix /: {policies: [scalws/default/fleet-auth, a/waf/RoutePolicy], authExemptions: null}
  a ReferenceGrant and a BackendTLSPolicy apply:
    gatewayApi:
      RoutePolicy/a/waf: &foreign {externalAuth: {backendRef: {namespace: platform, name: waf, port: 80}}}
      ReferenceGrant/platform/waf: {from: [{group: scalws.io, kind: RoutePolicy, namespace: a}], to: [{group: "", kind: Service}]}
      BackendTLSPolicy/platform/waf:
        targetRefs: &service [{group: "", kind: Service, name: waf}]
        validation: {hostname: waf.x.io, wellKnownCACertificates: System}
    ingresses: *ingress
    expect:
      resources:
        policy/a/waf/RoutePolicy: {external: {pool: platform/waf/80/tls-...}}
        pool/platform/waf/80/tls-...: {tls: {serverName: waf.x.io}}
  an unusable Service closes what uses the policy:
    objects: [{apiVersion: v1, kind: Service, metadata: {namespace: a, name: alias}, spec: {type: ExternalName, externalName: waf.y.io}}]
    gatewayApi:
      RoutePolicy/a/alias: {externalAuth: {backendRef: {name: alias, port: 80}}}
      RoutePolicy/a/foreign: *foreign
      RoutePolicy/a/missing: {externalAuth: {backendRef: {name: gone, port: 80}}}
      RoutePolicy/a/port: {externalAuth: {backendRef: {name: waf, port: 81}}}
      RoutePolicy/a/waf: *own
      BackendTLSPolicy/a/waf: {targetRefs: *service, validation: {hostname: x.io, caCertificateRefs: [{group: "", kind: ConfigMap, name: none}]}}
    ingresses: *ingress
    expect:
      actions: {h.x.io prefix /: disabled}
      findings:
      - Ingress/a/i Warning Rejected ... has the BackendTLSPolicy a/waf, which is invalid
      - BackendTLSPolicy/a/waf Warning
      - RoutePolicy/a/alias Warning ReferenceInvalid ... has type ExternalName
      - RoutePolicy/a/foreign Warning ReferenceInvalid ... no valid ReferenceGrant
      - RoutePolicy/a/missing Warning ReferenceInvalid ... Service a/gone does not exist
      - RoutePolicy/a/port Warning ReferenceInvalid ... has no TCP port 81
      - RoutePolicy/a/waf Warning ReferenceInvalid ... has the BackendTLSPolicy a/waf
