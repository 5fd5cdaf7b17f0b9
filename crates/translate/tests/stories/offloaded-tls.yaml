story: On a port where a load balancer terminates TLS, plain HTTP counts as HTTPS.
services: {demo/web: [10.0.0.1]}
certificates: {demo/cert: ["*.x.io"]}
secrets: {demo/ca: {ca.crt: CERTIFICATE}}
configMaps: {demo/ca: {ca.crt: CA}}
stories:
  only the listed port counts as HTTPS, and the other one redirects to it:
    fleet: &offloaded {tls: {offloadedPorts: [443]}}
    ingresses: [{name: demo/a, annotations: {force-ssl-redirect: "true"}, rules: [h.x.io / Prefix web:80]}]
    expect:
      resources:
        listener/tcp/80: {protocol: http, options: {tlsOffloaded: null}}
        listener/tcp/443: {protocol: http, options: {tlsOffloaded: true, hsts: max-age=31536000; includeSubDomains}}
      actions: {h.x.io prefix /: {toHttps: {port: 443}}}
  the ports are those of the Service, and any other is reported:
    inCluster: true
    objects:
      - apiVersion: scalws.io/v1alpha1
        kind: ProxyFleet
        metadata: {namespace: scalws, name: default}
        spec:
          workload: {kind: Deployment, name: edge}
          extraPorts: [{port: 444, containerPort: 8444, protocol: HTTPS}, {port: 445, protocol: HTTPS}, {port: 5432, protocol: TCP}]
          settings: {tls: {offloadedPorts: [443, 444, 8444, 5432]}}
    gatewayApi:
      GatewayClass//ours: {controllerName: scalws.io/gateway-controller}
    expect:
      resources:
        listener/tcp/8444: {protocol: http, options: {tlsOffloaded: true, publicPort: 444}}
        listener/tcp/445: {protocol: tls, options: {tlsOffloaded: null}}
        listener/tcp/5432: {protocol: raw, options: {tlsOffloaded: null}}
      findings:
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.settings.tls.offloadedPorts[2] ... port 8444"
        - "ProxyFleet/scalws/default Warning SettingInvalid: spec.settings.tls.offloadedPorts[3] ... port 5432"
  a Gateway listener there has the protocol HTTP, and one with TLS only keeps its host from others:
    fleet: *offloaded
    gatewayApi:
      Gateway/demo/g:
        gatewayClassName: scalws
        listeners:
          - {name: a, port: 443, protocol: HTTP, hostname: a.x.io}
          - {name: b, port: 443, protocol: HTTPS, hostname: b.x.io, tls: {certificateRefs: [{name: cert}]}}
          - {name: c, port: 443, protocol: TLS, hostname: c.x.io, tls: {mode: Passthrough}}
      HTTPRoute/demo/r: {parentRefs: [{name: g, sectionName: b}], rules: [{backendRefs: [{name: web, port: 80}]}]}
    expect:
      resources: {host/tcp/443/a.x.io: {tls: null}}
      hosts:
        "a.x.io:443": {owner: demo}
        "b.x.io:443": {owner: demo, certificates: [], routes: [prefix / -> disabled]}
        "c.x.io:443": {owner: demo}
      findings:
        - "Gateway/demo/g Warning ListenerInvalid: spec.listeners[1].protocol ... use the protocol HTTP"
        - "Gateway/demo/g Warning ListenerInvalid: spec.listeners[2].protocol ... use the protocol HTTP"
        - "HTTPRoute/demo/r Warning ListenerInvalid ... is not served"
  a port that is opened on request counts as HTTPS too, unless its listener has TLS:
    fleet: {tls: {offloadedPorts: [9000, 9001]}}
    gatewayApi:
      Gateway/demo/g:
        gatewayClassName: scalws
        listeners:
          - {name: a, port: 9000, protocol: HTTP}
          - {name: b, port: 9001, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}
    expect:
      resources:
        listener/tcp/9000: {protocol: http, options: {tlsOffloaded: true}}
        listener/tcp/9001: {protocol: tls, options: {tlsOffloaded: null}}
  a Gateway that requires client certificates serves no route there:
    fleet: *offloaded
    gatewayApi:
      Gateway/demo/g:
        gatewayClassName: scalws
        tls: {frontend: {default: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}}}
        listeners: [{name: a, port: 443, protocol: HTTP, hostname: a.x.io}]
      HTTPRoute/demo/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]}
    expect:
      hosts: {"a.x.io:443": {owner: demo, routes: [prefix / -> disabled]}}
      findings:
        - "Gateway/demo/g Warning ListenerInvalid: spec.listeners[0].port ... requires client certificates"
        - "HTTPRoute/demo/r Warning ListenerInvalid ... is not served"
  an Ingress that needs the handshake is told that it gets none:
    fleet: *offloaded
    ingresses:
      - {name: demo/a, annotations: {auth-tls-secret: demo/ca}, rules: [a.x.io / Prefix web:80]}
      - {name: demo/b, annotations: {ssl-passthrough: "true"}, rules: [b.x.io / Prefix web:80]}
    expect:
      actions: {a.x.io prefix /: {tlsOnly: true}}
      findings:
        - "Ingress/demo/a Warning TlsModeConflict ... returns 403"
        - "Ingress/demo/b Warning TlsModeConflict ... instead of TLS connections"
