services: {a/web: [10.0.0.1], a/next: [10.0.0.2], z/web: [10.0.9.1]}
certificates: {a/cert: ["*.x.io"]}
configMaps: {a/ca: {ca.crt: CA}}
stories:
  one port has HTTPS, terminated TLS and passthrough, and only terminated TLS and TCP get a BackendTLSPolicy:
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        listeners:
          - {name: end, port: 9443, protocol: TLS, hostname: end.x.io, tls: {certificateRefs: [{name: cert}]}}
          - {name: pass, port: 9443, protocol: TLS, hostname: pass.x.io, tls: {mode: Passthrough}}
          - {name: https, port: 9443, protocol: HTTPS, hostname: www.x.io, tls: {certificateRefs: [{name: cert}]}}
          - {name: tcp, port: 9000, protocol: TCP}
      TLSRoute/a/r: {parentRefs: [{name: g}], hostnames: ["*.x.io"], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TCPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]}
      BackendTLSPolicy/a/p:
        targetRefs: [{group: "", kind: Service, name: web}]
        validation: {hostname: web.x.io, caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}
    expect:
      attached: {Gateway/a/g#end: 1, Gateway/a/g#pass: 1, Gateway/a/g#https: 0, Gateway/a/g#tcp: 1}
      conditions: []
      resources:
        listener/tcp/9443: {protocol: tls, unknownName: close}
        host/tcp/9443/end.x.io: {tls: {stream: {terminate: [a/cert]}}}
        host/tcp/9443/pass.x.io: {tls: {stream: {terminate: null}}}
        host/tcp/9443/www.x.io: {tls: {terminate: {certificates: [a/cert]}}}
        pool/a/web/80/raw: {protocol: raw, tls: null}
        pool/a/web/80/raw-tls-...: {protocol: raw, tls: {serverName: web.x.io}}
      actions:
        end.x.io:9443 stream: {action: {stream: [{pool: {name: a/web/80/raw-tls-...}}]}}
        pass.x.io:9443 stream: {action: {stream: [{pool: {name: a/web/80/raw}}]}}
        "*:9000 stream": {action: {stream: [{pool: {name: a/web/80/raw-tls-...}}]}}

  TCP and UDP share a number in the fleet and in a Service, and an invalid backend keeps its weight:
    inCluster: true
    objects:
      - apiVersion: scalws.io/v1alpha1
        kind: ProxyFleet
        metadata: {namespace: scalws, name: default}
        spec:
          workload: {kind: Deployment, name: edge}
          extraPorts: [{port: 53, containerPort: 1053, protocol: TCP}, {port: 53, containerPort: 1053, protocol: UDP}]
          settings: {proxyProtocolSourceRanges: [10.0.0.0/8], clients: {udpIdleTimeoutSeconds: 5}}
      - apiVersion: v1
        kind: Service
        metadata: {namespace: a, name: dns}
        spec: {ports: [{name: t, port: 53, appProtocol: dns}, {name: u, port: 53, protocol: UDP}]}
      - apiVersion: discovery.k8s.io/v1
        kind: EndpointSlice
        addressType: IPv4
        metadata: {namespace: a, name: dns, labels: {kubernetes.io/service-name: dns}}
        endpoints: [{addresses: [10.0.0.5]}]
        ports: [{name: t, port: 5301}, {name: u, port: 5302, protocol: UDP}]
    gatewayApi:
      GatewayClass//ours: {controllerName: scalws.io/gateway-controller}
      Gateway/a/g:
        gatewayClassName: ours
        listeners: [{name: tcp, port: 53, protocol: TCP}, {name: udp, port: 53, protocol: UDP}, {name: quic, port: 443, protocol: UDP}]
      TCPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: dns, port: 53, weight: 7}, {name: web, namespace: z, port: 80, weight: 3}]}]}
      UDPRoute/a/r: {parentRefs: [{name: g, port: 53}], rules: [{backendRefs: [{name: dns, port: 53}, {name: web, port: 80}]}]}
    expect:
      hosts:
        "*:1053": {owner: a, routes: ["stream -> [a/dns/53/raw=7 refused=3]"]}
        "*:1053/UDP": {owner: a, routes: ["stream -> [a/dns/53/udp=1 refused=1]"]}
      members: {a/dns:53: [10.0.0.5:5301], a/dns:53/UDP: [10.0.0.5:5302]}
      backends: {a/dns:53: [10.0.0.5:5301], a/dns:53/UDP: [10.0.0.5:5302]}
      resources:
        listener/tcp/1053: {protocol: raw, options: {proxyProtocol: [10.0.0.0/8], streamIdleMs: 3600000}}
        listener/tcp/443: {protocol: tls, options: {streamIdleMs: null}}
        listener/udp/1053: {protocol: raw, options: {proxyProtocol: null, streamIdleMs: 5000}}
      conditions:
        - Gateway/a/g Accepted=true ListenersNotValid
        - Gateway/a/g#quic Accepted=false PortUnavailable
        - Gateway/a/g#quic Programmed=false Invalid
        - TCPRoute/a/r on g ResolvedRefs=false RefNotPermitted
        - UDPRoute/a/r on g ResolvedRefs=false BackendNotFound
      findings:
        - "Gateway/a/g Warning ListenerInvalid: spec.listeners[2].port ... TCP 53, UDP 53"
        - "TCPRoute/a/r Warning ReferenceInvalid: spec.rules[0].backendRefs[1] ... from kind TCPRoute"
        - "UDPRoute/a/r Warning ReferenceInvalid: spec.rules[0].backendRefs[1] ... has no UDP port 80"

  all routes are accepted, but only the most specific and then the oldest gets traffic:
    gatewayApi:
      ReferenceGrant/z/tcp: {from: [{group: gateway.networking.k8s.io, kind: TCPRoute, namespace: a}], to: [{group: "", kind: Service}]}
      Gateway/a/g:
        gatewayClassName: scalws
        created: 1
        listeners: [{name: tcp, port: 9000, protocol: TCP}, {name: tls, port: 443, protocol: TLS, hostname: h.x.io, tls: {mode: Passthrough}}]
      TCPRoute/a/old: {created: 1, parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, namespace: z, port: 80}]}]}
      TCPRoute/a/new: {created: 2, parentRefs: [{name: g}], rules: [{backendRefs: [{name: next, port: 80}]}]}
      TLSRoute/a/wide: {created: 1, parentRefs: [{name: g}], hostnames: ["*.x.io"], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TLSRoute/a/exact: {created: 2, parentRefs: [{name: g}], hostnames: [h.x.io], rules: [{backendRefs: [{name: next, port: 80}]}]}
    expect:
      hosts:
        "*:9000": {owner: a, routes: ["stream -> [z/web/80/raw=1]"]}
        h.x.io:443: {owner: a, routes: ["stream -> [a/next/80/raw=1]"]}
      attached: {Gateway/a/g#tcp: 2, Gateway/a/g#tls: 2}
      conditions: []
      findings:
        - "TCPRoute/a/new Warning HostConflict ... TCPRoute a/old takes precedence for the port"
        - "TLSRoute/a/wide Warning HostConflict ... TLSRoute a/exact takes precedence for host h.x.io"

  an unknown field refuses all traffic and keeps the port, and further rules are dropped:
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, created: 1, listeners: [{name: tcp, port: 9000, protocol: TCP}, {name: udp, port: 9000, protocol: UDP}]}
      TCPRoute/a/old: {created: 1, parentRefs: [{name: g}], hostnames: [h.x.io], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TCPRoute/a/new: {created: 2, parentRefs: [{name: g}], rules: [{backendRefs: [{name: next, port: 80}]}]}
      UDPRoute/a/r: {parentRefs: [{name: g}], rules: [{}, {backendRefs: [{name: gone, port: 53}]}]}
    expect:
      hosts: {"*:9000": {owner: a, routes: ["stream -> []"]}, "*:9000/UDP": {owner: a, routes: ["stream -> []"]}}
      members: {}
      conditions: [TCPRoute/a/old on g PartiallyInvalid=true UnsupportedValue, UDPRoute/a/r on g PartiallyInvalid=true UnsupportedValue]
      findings:
        - "TCPRoute/a/old Warning RuleInvalid: spec.hostnames ... all traffic is refused"
        - TCPRoute/a/new Warning HostConflict
        - UDPRoute/a/r Warning NoBackend
        - "UDPRoute/a/r Warning RuleInvalid: spec.rules[1] ... only the first rule"

  within a Gateway no protocol wins a port, and a ListenerSet loses only its conflicting listener:
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        allowedListeners: {namespaces: {from: Same}}
        listeners:
          - {name: http, port: 9000, protocol: HTTP, hostname: g.x.io}
          - {name: both-http, port: 9001, protocol: HTTP}
          - {name: both-tcp, port: 9001, protocol: TCP}
          - {name: udp, port: 9001, protocol: UDP}
          - {name: twin-tls, port: 443, protocol: TLS, hostname: h.x.io, tls: {mode: Passthrough}}
          - {name: twin-https, port: 443, protocol: HTTPS, hostname: h.x.io, tls: {certificateRefs: [{name: cert}]}}
      ListenerSet/a/s:
        parentRef: {name: g}
        listeners: [{name: tcp, port: 9000, protocol: TCP}, {name: http, port: 9000, protocol: HTTP, hostname: s.x.io}, {name: udp, port: 9001, protocol: UDP}]
    expect:
      hosts: {"g.x.io:9000": {owner: a}, "s.x.io:9000": {owner: a}, "*:9001": {owner: a}, "*:9001/UDP": {owner: a}, "h.x.io:443": {owner: a, certificates: []}}
      findings:
        - "Gateway/a/g Warning ListenerInvalid: spec.listeners[1].protocol ... another listener has port 9001"
        - "Gateway/a/g Warning ListenerInvalid: spec.listeners[2].protocol ... another listener has port 9001"
        - "Gateway/a/g Warning HostConflict: spec.listeners[4] ... twin-https"
        - "Gateway/a/g Warning HostConflict: spec.listeners[5] ... twin-tls"
        - "ListenerSet/a/s Warning ListenerInvalid: spec.listeners[0].protocol ... serves HTTP on port 9000"
        - "ListenerSet/a/s Warning HostConflict: spec.listeners[2].port ... Gateway a/g claims it"

  settings that a stream listener cannot honor are reported:
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        tls: {frontend: {default: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}}}
        listeners:
          - {name: named, port: 9000, protocol: TCP, hostname: h.x.io}
          - {name: tls, port: 9001, protocol: TCP, tls: {mode: Passthrough}}
          - {name: mode, port: 443, protocol: TLS, hostname: a.x.io, tls: {mode: Future}}
          - {name: kinds, port: 443, protocol: TLS, hostname: b.x.io, tls: {mode: Passthrough}, allowedRoutes: {kinds: [{kind: TCPRoute}, {kind: TLSRoute}]}}
          - {name: end, port: 443, protocol: TLS, hostname: c.x.io, tls: {certificateRefs: [{name: cert}]}}
      TCPRoute/a/r: {parentRefs: [{name: g, sectionName: named}], rules: [{backendRefs: [{name: web, port: 80}]}]}
    expect:
      actions: {"*:9000 prefix /": disabled}
      findings:
        - "Gateway/a/g Warning ListenerInvalid: spec.listeners[0].hostname ... cannot match a hostname"
        - "Gateway/a/g Warning ListenerInvalid: spec.listeners[1].tls ... cannot have TLS settings"
        - "Gateway/a/g Warning ListenerInvalid: spec.listeners[2].tls.mode ... Terminate or Passthrough"
        - "Gateway/a/g Warning ReferenceInvalid: spec.listeners[3].allowedRoutes.kinds[0] ... use TLSRoute"
        - "Gateway/a/g Warning FieldIgnored: spec.listeners[4] ... asks for no client certificate"
        - TCPRoute/a/r Warning ListenerInvalid

  a stream takes no host or port from an older object, even with crossNamespacePaths:
    fleet: {tenancy: {crossNamespacePaths: true}}
    ingresses: [{name: a/i, created: 1, rules: [i.x.io / Prefix web:80]}]
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        created: 1
        listeners: [{name: https, port: 443, protocol: HTTPS, hostname: h.x.io, tls: {certificateRefs: [{name: cert}]}}, {name: tcp, port: 9000, protocol: TCP}]
      Gateway/a/same: {gatewayClassName: scalws, created: 2, listeners: [{name: a, port: 443, protocol: TLS, hostname: h.x.io, tls: {mode: Passthrough}}]}
      Gateway/z/g:
        gatewayClassName: scalws
        created: 2
        listeners: [{name: tls, port: 443, protocol: TLS, tls: {mode: Passthrough}}, {name: tcp, port: 9000, protocol: TCP}]
      TLSRoute/z/r: {parentRefs: [{name: g}], hostnames: [h.x.io, i.x.io, z.x.io], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TLSRoute/z/all: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TCPRoute/z/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]}
    expect:
      hosts:
        i.x.io: {owner: a, certificates: [], routes: [prefix / -> a/web:80]}
        h.x.io:443: {owner: a, certificates: [a/cert]}
        "*:9000": {owner: a}
        "*:443": {owner: z, routes: ["z.x.io stream -> [z/web/80/raw=1]"]}
      findings:
        - "Gateway/a/same Warning HostConflict ... Gateway a/g claims it"
        - "Gateway/z/g Warning HostConflict: spec.listeners[1].port ... Gateway a/g claims it"
        - "TCPRoute/z/r Warning Rejected ... the port of listener \"tcp\" of Gateway z/g is taken"
        - "TLSRoute/z/all Warning Rejected ... needs a hostname"
        - "TLSRoute/z/r Warning HostConflict ... host h.x.io"
        - "TLSRoute/z/r Warning HostConflict ... Ingress a/i claims it"

  the address lists and budget of the fleet apply, and globalAuth refuses streams unless the namespace may opt out:
    fleet:
      blockedSourceRanges: [192.0.2.0/24]
      defaultAllowSourceRanges: [10.0.0.0/8]
      globalAuth: {url: "http://auth.x.io/"}
      tenancy: {globalAuthOptOut: [a], budget: {namespaces: {a: 20480}}}
    gatewayApi:
      Gateway/a/g: {created: 1, gatewayClassName: scalws, listeners: [{name: a, port: 9000, protocol: TCP}, {name: b, port: 9001, protocol: TCP}]}
      Gateway/z/g: {gatewayClassName: scalws, listeners: [{name: a, port: 443, protocol: TLS, hostname: z.x.io, tls: {mode: Passthrough}}]}
      TCPRoute/a/old: {created: 1, parentRefs: [{name: g, port: 9000}], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TCPRoute/a/new: {created: 2, parentRefs: [{name: g, port: 9001}], rules: [{backendRefs: [{name: web, port: 80}]}]}
      TLSRoute/z/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]}
    expect:
      actions:
        "*:9000 stream": {policies: [scalws/default/fleet-allow]}
        "*:9001 prefix /": disabled
        z.x.io:443 prefix /: disabled
      conditions: [TCPRoute/a/new on g Accepted=false BudgetExceeded, TLSRoute/z/r on g Accepted=false AuthenticationRequired]
      findings:
        - "TCPRoute/a/new Warning Rejected ... refuses all traffic"
        - "TLSRoute/z/r Warning Rejected ... globalAuthOptOut"

  the idle timeout of streams also applies on TLS ports:
    fleet: {clients: {streamIdleTimeoutSeconds: 9}}
    expect:
      resources: {listener/tcp/443: {options: {streamIdleMs: 9000}}}
      findings: []

  a stream port among the listeners of a ProxyFleet is not silently ignored:
    objects:
      - apiVersion: scalws.io/v1alpha1
        kind: ProxyFleet
        metadata: {namespace: scalws, name: default}
        spec:
          workload: {kind: Deployment, name: edge}
          listeners: [{name: a, port: 80, protocol: HTTP}, {name: b, port: 443, protocol: HTTPS}, {name: c, port: 53, protocol: UDP}]
    expect:
      findings: ["ProxyFleet/scalws/default Warning Rejected: spec.listeners ... use extraPorts"]
