story: With tls.http3, each HTTPS port also takes the UDP port with its number.
certificates: {demo/cert: ["*.x.io"]}
stories:
  it is off by default:
    fleet: {}
    expect:
      resources: {listener/tcp/443: {protocol: tls, options: {http3: null}}}
  only ports that terminate HTTPS have it, and neither an extra port nor a listener takes their numbers:
    inCluster: true
    objects:
      - apiVersion: scalws.io/v1alpha1
        kind: ProxyFleet
        metadata: {namespace: scalws, name: default}
        spec:
          workload: {kind: Deployment, name: edge}
          extraPorts:
            - {port: 444, containerPort: 8444, protocol: HTTPS}
            - {port: 445, protocol: HTTPS}
            - {port: 446, protocol: TLS}
            - {port: 443, containerPort: 9443, protocol: UDP}
            - {port: 9444, containerPort: 8444, protocol: UDP}
            - {port: 445, protocol: UDP}
          settings: {tls: {http3: true, offloadedPorts: [445]}}
    gatewayApi:
      GatewayClass//ours: {controllerName: scalws.io/gateway-controller}
      Gateway/demo/g:
        gatewayClassName: ours
        listeners: [{name: taken, port: 443, protocol: UDP}, {name: free, port: 445, protocol: UDP}]
    expect:
      resources:
        listener/tcp/80: {options: {http3: null}}
        listener/tcp/443: {options: {http3: true}}
        listener/tcp/8444: {options: {http3: true, publicPort: 444}}
        listener/tcp/445: {options: {http3: null}}
        listener/tcp/446: {options: {http3: null}}
        listener/udp/445: {protocol: raw}
      conditions:
        - Gateway/demo/g Accepted=true ListenersNotValid
        - Gateway/demo/g#taken Accepted=false PortUnavailable
        - Gateway/demo/g#taken Programmed=false Invalid
      findings:
        - "Gateway/demo/g Warning ListenerInvalid: spec.listeners[0].port ... HTTP/3 on UDP port 443"
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.extraPorts ... UDP port 443 (container port 9443)"
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.extraPorts ... UDP port 9444 (container port 8444)"
  a port that is opened on request has it if any of its listeners has the protocol HTTPS:
    fleet: {tls: {http3: true}}
    gatewayApi:
      Gateway/demo/g:
        gatewayClassName: scalws
        listeners:
          - {name: a, port: 9000, protocol: TLS, hostname: a.x.io, tls: {mode: Passthrough}}
          - {name: b, port: 9000, protocol: HTTPS, hostname: b.x.io, tls: {certificateRefs: [{name: cert}]}}
          - {name: c, port: 9001, protocol: TLS, hostname: c.x.io, tls: {mode: Passthrough}}
          - {name: d, port: 9000, protocol: UDP}
    expect:
      resources:
        listener/tcp/9000: {options: {http3: true}}
        listener/tcp/9001: {options: {http3: null}}
      findings:
        - "Gateway/demo/g Warning ListenerInvalid: spec.listeners[3].port ... HTTP/3 on UDP port 9000"
  with the PROXY protocol, the setting is ignored:
    fleet: {tls: {http3: true}, proxyProtocolSourceRanges: [10.0.0.0/8]}
    expect:
      resources: {listener/tcp/443: {options: {http3: null, proxyProtocol: [10.0.0.0/8]}}}
      findings:
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.settings.tls.http3 ... proxyProtocolSourceRanges"
  without TLS 1.3, the setting is ignored:
    fleet: {tls: {http3: true, versions: [TLSv1.2]}}
    expect:
      resources: {listener/tcp/443: {options: {http3: null}}}
      findings:
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.settings.tls.http3 ... add TLSv1.3"
