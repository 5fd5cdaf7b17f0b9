story: A policy that the fleet requires belongs to the owner of the fleet.
services: {a/web: [10.0.0.1]}
stories:
  its headers are not limited like those of tenants, and do not reach their authentication service:
    fleet: {tenancy: {requiredPolicies: [{policy: platform/staff, domain: "*"}]}}
    gatewayApi:
      RoutePolicy/platform/staff:
        externalAuth: {url: "https://sso.y.io/"}
        authRequestHeaders: {set: [{name: X-Key, value: secret}]}
        responseHeaders: {set: [{name: X-Frame-Options, value: DENY}]}
    ingresses: [{name: a/i, annotations: {auth-url: "https://own.y.io/"}, rules: [h.x.io / Prefix web:80]}]
    expect:
      actions: {h.x.io prefix /: {policies: [platform/staff/RoutePolicy, a/i/access]}}
      resources:
        policy/platform/staff/RoutePolicy: {external: {secretHeaders: ...}}
        policy/a/i/access: {external: {host: own.y.io, secretHeaders: null}}
      findings: [Ingress/a/i Note PolicyRequired]
  a TCPRoute and a UDPRoute get the policy for all domains, and not that of one:
    fleet: {tenancy: {requiredPolicies: [{policy: platform/all, domain: "*"}, {policy: platform/one, domain: x.io}]}}
    objects: [{apiVersion: v1, kind: Service, metadata: {namespace: a, name: dns}, spec: {ports: [{port: 53, protocol: UDP}]}}]
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: tcp, port: 9000, protocol: TCP}, {name: udp, port: 9001, protocol: UDP}]}
      TCPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]}
      UDPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: dns, port: 53}]}]}
      RoutePolicy/platform/all: {allowSourceRanges: [10.0.0.0/8]}
      RoutePolicy/platform/one: {allowSourceRanges: [10.1.0.0/16]}
    expect:
      actions:
        "*:9000 stream": {policies: [platform/all/RoutePolicy]}
        "*:9001...": {policies: [platform/all/RoutePolicy]}
      findings: [TCPRoute/a/r Note PolicyRequired, UDPRoute/a/r Note PolicyRequired]
