services: {infra/web: [10.0.0.1]}
certificates: {infra/cert: ["*.x.io"], certs/shared: ["*.x.io"]}
configMaps: {infra/ca: {ca.crt: CA}}
stories:
  a cluster offers only the ports of the fleet, each with its protocol:
    inCluster: true
    objects:
      - apiVersion: scalws.io/v1alpha1
        kind: ProxyFleet
        metadata: {namespace: scalws, name: default}
        spec:
          workload: {kind: Deployment, name: edge}
          extraPorts: [{port: 8081, containerPort: 9081, protocol: HTTP}, {port: 8082, containerPort: 80, protocol: HTTP}]
    gatewayApi:
      GatewayClass//ours: {controllerName: scalws.io/gateway-controller}
      GatewayClass//foreign: {controllerName: x.io/other}
      Gateway/infra/foreign: {gatewayClassName: foreign, listeners: [{name: a, port: 80, protocol: HTTP}]}
      Gateway/infra/implicit: {gatewayClassName: scalws, listeners: [{name: a, port: 80, protocol: HTTP}]}
      HTTPRoute/infra/foreign: {parentRefs: [{name: foreign}]}
      TCPRoute/infra/tcp: {parentRefs: [{name: g, sectionName: sctp}], rules: [{backendRefs: [{name: web, port: 80}]}]}
      Gateway/infra/g:
        gatewayClassName: ours
        listeners:
          - {name: extra, port: 8081, protocol: HTTP}
          - {name: absent, port: 8082, protocol: HTTP}
          - {name: wrong, port: 443, protocol: HTTP}
          - {name: sctp, port: 5432, protocol: SCTP}
    expect:
      hosts: {"*:9081": {owner: infra}}
      resources: {listener/tcp/9081: {protocol: http, options: {publicPort: 8081}}, listener/tcp/8082: null}
      conditions:
        - Gateway/infra/g Accepted=true ListenersNotValid
        - Gateway/infra/g#absent Accepted=false PortUnavailable
        - Gateway/infra/g#absent Programmed=false Invalid
        - Gateway/infra/g#wrong Accepted=false ProtocolConflict
        - Gateway/infra/g#wrong Conflicted=true ProtocolConflict
        - Gateway/infra/g#wrong Programmed=false ProtocolConflict
        - Gateway/infra/g#sctp Accepted=false UnsupportedProtocol
        - Gateway/infra/g#sctp Programmed=false Invalid
        - TCPRoute/infra/tcp on g Accepted=false NotAllowedByListeners
      served: {Gateway/infra/g: Partly, GatewayClass//ours: Full, ProxyFleet/scalws/default: Partly, TCPRoute/infra/tcp: Refused}
      findings:
        - "Gateway/infra/g Warning ListenerInvalid: spec.listeners[1].port ... (available: HTTP 80, HTTPS 443, HTTP 8081)"
        - "Gateway/infra/g Warning ListenerInvalid: spec.listeners[2].protocol ... serves HTTPS on port 443"
        - "Gateway/infra/g Warning ListenerInvalid: spec.listeners[3].protocol ... use HTTP, HTTPS, TLS, TCP or UDP"
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.extraPorts[1] ... already in use"
        - "TCPRoute/infra/tcp Warning Rejected: spec.parentRefs[0] ... has a protocol that takes a TCPRoute"

  a port that is opened on request has the protocol of the oldest listener:
    gatewayApi:
      Gateway/infra/old: {created: 1, gatewayClassName: scalws, listeners: [{name: a, port: 9000, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}]}
      Gateway/infra/new: {created: 2, gatewayClassName: scalws, listeners: [{name: a, port: 9000, protocol: HTTP, hostname: h.x.io}]}
    expect:
      hosts: {"*:9000": {owner: infra, certificates: [infra/cert]}}
      resources: {listener/tcp/9000: {protocol: tls, unknownName: refuse}}
      findings: ["Gateway/infra/new Warning ListenerInvalid ... serves HTTPS on port 9000"]

  a listener without a usable certificate keeps its host and refuses handshakes:
    gatewayApi:
      ReferenceGrant/certs/other-kind:
        from: [{group: gateway.networking.k8s.io, kind: ListenerSet, namespace: infra}]
        to: [{group: "", kind: Secret}]
      ReferenceGrant/certs/unknown-field:
        from: [{group: gateway.networking.k8s.io, kind: Gateway, namespace: infra}]
        to: [{group: "", kind: Secret, selector: {}}]
      Gateway/infra/g:
        gatewayClassName: scalws
        listeners:
          - {name: denied, port: 443, protocol: HTTPS, hostname: a.x.io, tls: {certificateRefs: [{name: shared, namespace: certs}]}}
          - {name: partly, port: 443, protocol: HTTPS, hostname: b.x.io, tls: {certificateRefs: [{name: none}, {name: cert}]}}
          - {name: options, port: 443, protocol: HTTPS, hostname: c.x.io, tls: {certificateRefs: [{name: cert}], options: {x.io/mtls: "on"}}}
    expect:
      hosts:
        a.x.io:443: {owner: infra, certificates: []}
        b.x.io:443: {owner: infra, certificates: [infra/cert]}
        c.x.io:443: {owner: infra, certificates: []}
      resources: {host/tcp/443/a.x.io: {tls: {terminate: {fallback: refuse}}}, certificate/certs/shared: null}
      findings:
        - "Gateway/infra/g Warning ListenerInvalid: spec.listeners[0].tls.certificateRefs[0] ... remove the unknown field spec.to[0].selector from ReferenceGrant certs/unknown-field"
        - "Gateway/infra/g Warning ReferenceInvalid: spec.listeners[1].tls.certificateRefs[0] ... does not exist"
        - "Gateway/infra/g Warning ListenerInvalid: spec.listeners[2].tls.options ... x.io/mtls"

  client certificates are validated per port, also for a ListenerSet, and a missing CA closes the listener:
    gatewayApi:
      Gateway/infra/g:
        gatewayClassName: scalws
        allowedListeners: {namespaces: {from: All}}
        tls:
          frontend:
            default: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}
            perPort: [{port: 9443, tls: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: none}]}}}]
        listeners: [{name: a, port: 9443, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}]
      ListenerSet/certs/s:
        parentRef: {name: g, namespace: infra}
        listeners: [{name: a, port: 443, protocol: HTTPS, hostname: s.x.io, tls: {certificateRefs: [{name: shared}]}}]
    expect:
      hosts: {"*:9443": {owner: infra, certificates: []}, "s.x.io:443": {owner: certs, certificates: [certs/shared]}}
      resources: {host/tcp/443/s.x.io: {tls: {terminate: {clientAuth: {failHandshake: true}}}}}
      findings: ["Gateway/infra/g Warning ListenerInvalid: spec.tls.frontend.perPort[0] ... ConfigMap infra/none does not exist"]

  a selector admits by labels and expressions, and never a Namespace that is not known:
    inCluster: true
    objects:
      - {apiVersion: v1, kind: Namespace, metadata: {name: blue, labels: {env: prod, team: blue}}}
      - {apiVersion: v1, kind: Namespace, metadata: {name: red, labels: {env: prod, team: red}}}
    gatewayApi:
      GatewayClass//ours: {controllerName: scalws.io/gateway-controller}
      Gateway/infra/g:
        gatewayClassName: ours
        listeners:
          - name: a
            port: 80
            protocol: HTTP
            hostname: h.x.io
            allowedRoutes: {namespaces: {from: Selector, selector: {matchExpressions: [{key: team, operator: NotIn, values: [red]}]}}}
      HTTPRoute/blue/r: {parentRefs: [{name: g, namespace: infra}]}
      HTTPRoute/red/r: {parentRefs: [{name: g, namespace: infra}]}
      HTTPRoute/unknown/r: {parentRefs: [{name: g, namespace: infra}]}
    expect:
      attached: {Gateway/infra/g#a: 1}
      conditions:
        - HTTPRoute/red/r on g Accepted=false NotAllowedByListeners
        - HTTPRoute/unknown/r on g Accepted=false NotAllowedByListeners
      findings: [HTTPRoute/blue/r Warning NoBackend, HTTPRoute/red/r Warning NoBackend, HTTPRoute/unknown/r Warning NoBackend, HTTPRoute/red/r Warning Rejected, HTTPRoute/unknown/r Warning Rejected]

  a selector admits by the presence of a label:
    objects:
      - {apiVersion: v1, kind: Namespace, metadata: {name: blue, labels: {team: ""}}}
      - {apiVersion: v1, kind: Namespace, metadata: {name: red}}
    gatewayApi:
      Gateway/infra/g:
        gatewayClassName: scalws
        listeners:
          - {name: with, port: 80, protocol: HTTP, hostname: a.x.io, allowedRoutes: {namespaces: {from: Selector, selector: {matchExpressions: [{key: team, operator: Exists}]}}}}
          - {name: without, port: 80, protocol: HTTP, hostname: b.x.io, allowedRoutes: {namespaces: {from: Selector, selector: {matchExpressions: [{key: team, operator: DoesNotExist}]}}}}
      HTTPRoute/blue/r: {parentRefs: [{name: g, namespace: infra}], rules: [{matches: [{path: {value: /blue}}], filters: &redirect [{type: RequestRedirect, requestRedirect: {scheme: https}}]}]}
      HTTPRoute/red/r: {parentRefs: [{name: g, namespace: infra}], rules: [{matches: [{path: {value: /red}}], filters: *redirect}]}
    expect:
      conditions: []
      hosts: {"a.x.io:80": {owner: infra, routes: [prefix /blue -> redirect]}, "b.x.io:80": {owner: infra, routes: [prefix /red -> redirect]}}

  a Gateway that asks for another address than the fleet's is not served on the fleet's:
    inCluster: true
    objects:
      - apiVersion: scalws.io/v1alpha1
        kind: ProxyFleet
        metadata: {namespace: scalws, name: default}
        spec: {workload: {kind: Deployment, name: edge}, addresses: [192.0.2.1]}
    gatewayApi:
      GatewayClass//ours: {controllerName: scalws.io/gateway-controller}
      Gateway/infra/public: {gatewayClassName: ours, addresses: [{value: 192.0.2.1}], listeners: [{name: a, port: 80, protocol: HTTP, hostname: a.x.io}]}
      Gateway/infra/private: {gatewayClassName: ours, addresses: [{value: 10.0.0.9}], listeners: [{name: a, port: 80, protocol: HTTP, hostname: b.x.io}]}
      HTTPRoute/infra/r: {parentRefs: [{name: public}, {name: private}], rules: [{backendRefs: [{name: web, port: 80}]}]}
    expect:
      hosts:
        a.x.io:80: {owner: infra, routes: [prefix / -> infra/web:80]}
        b.x.io:80: {owner: infra, routes: [prefix / -> disabled]}
      conditions: [Gateway/infra/private Programmed=false AddressNotUsable, Gateway/infra/private#a Programmed=false Invalid]
      findings:
        - "Gateway/infra/private Warning Rejected: spec.addresses[0] ... is not an address of ProxyFleet scalws/default"
        - "HTTPRoute/infra/r Warning ListenerInvalid: spec.parentRefs[1] ... is not served"
