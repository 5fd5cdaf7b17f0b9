story: For timeouts, retries, load balancing and compression, the most specific level wins.
services: {a/web: [10.0.0.1]}
stories:
  each value of a rule comes from the most specific level, and within a level from the oldest policy:
    fleet: {tenancy: {requiredPolicies: [{policy: a/fleet, domain: "*"}]}}
    gatewayApi:
      Gateway/a/g: &gateway {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io}]}
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules:
        - {backendRefs: &web [{name: web, port: 80}]}
        - {matches: [{path: {value: /own}}], backendRefs: *web, timeouts: {request: 2s}, retry: {attempts: 1}, sessionPersistence: {sessionName: s}}
        - {matches: [{path: {value: /filter}}], backendRefs: *web, filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: new}}]}
      RoutePolicy/a/fleet: &fleet
        timeouts: {connectSeconds: 2, idleSeconds: 3600}
        retry: {attempts: 4, statusCodes: [503]}
        compression: {encodings: [gzip]}
      RoutePolicy/a/old: {created: 1, timeouts: {idleSeconds: 10}, targetRefs: [&g {group: gateway.networking.k8s.io, kind: Gateway, name: g}]}
      RoutePolicy/a/new: {created: 2, timeouts: {idleSeconds: 20}, loadBalancing: {algorithm: RoundRobin}, targetRefs: [*g]}
      RoutePolicy/a/listener: {compression: {encodings: []}, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g, sectionName: http}]}
      RoutePolicy/a/route:
        loadBalancing: {algorithm: ConsistentHash, cookie: a.b}
        targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: r}]
    expect:
      actions:
        h.x.io:80 prefix /:
          action:
            forward:
              timeouts: {connectMs: 2000, idleMs: 10000}
              retries: 4
              options: {retry: {onStatus: [503], nonIdempotent: null}, balancing: {hash: [{cookie: a.b}]}, compression: {encodings: []}}
          sources:
          - {level: route, policy: [a, route], settings: [loadBalancing]}
          - {level: listener, policy: [a, listener], settings: [compression]}
          - {level: gateway, policy: [a, old], settings: [idleTimeout]}
          - {level: fleet, policy: [a, fleet], settings: [connectTimeout, retry]}
        h.x.io:80 prefix /own:
          action: {forward: {timeouts: {connectMs: 2000, idleMs: 0, requestMs: 2000}, retries: 1, options: {balancing: {cookie: {name: s}}}}}
        h.x.io:80 prefix /filter:
          action: {forward: {timeouts: {idleMs: 20000}, options: {balancing: roundRobin}}}
      findings: [HTTPRoute/a/r Note PolicyRequired]

  valid annotations win over the policies of an Ingress, and those over the policies and defaults of the fleet:
    fleet: {tenancy: {requiredPolicies: [{policy: a/fleet, domain: "*"}]}, ingress: {defaults: {proxyReadTimeoutSeconds: 7}}}
    gatewayApi:
      RoutePolicy/a/fleet: *fleet
      RoutePolicy/a/own: {timeouts: {requestSeconds: 90}, loadBalancing: {algorithm: ConsistentHash}, backendProxyProtocol: V1}
    ingresses:
    - {name: a/plain, annotations: {proxy-read-timeout: soon}, rules: [h.x.io /plain Prefix web:80]}
    - {name: a/named, annotations: {scalws.io/policy: own}, rules: [h.x.io /named Prefix web:80]}
    - {name: a/annotated, annotations: {proxy-connect-timeout: "5", proxy-send-timeout: "7", proxy-next-upstream-tries: "1"}, rules: [h.x.io /annotated Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /plain: {action: {forward: {timeouts: {connectMs: 2000, idleMs: 3600000, sendMs: null}, retries: 4}}}
        h.x.io prefix /named:
          proxyProtocol: V1
          action: {forward: {timeouts: {idleMs: 0, requestMs: 90000}, options: {balancing: {hash: [clientAddress]}}}}
        h.x.io prefix /annotated: {action: {forward: {timeouts: {connectMs: null, idleMs: 3600000, sendMs: 7000}, retries: 0}}}
      findings:
      - Ingress/a/annotated Note PolicyRequired
      - Ingress/a/named Note PolicyRequired
      - Ingress/a/plain Warning AnnotationInvalid
      - Ingress/a/plain Note PolicyRequired

  of the policies that the fleet requires, the first in its list wins, unless the Ingress names another:
    fleet: {tenancy: {requiredPolicies: [{policy: a/z, domain: z.x.io}, {policy: a/all, domain: "*"}, {policy: a/last, domain: x.io}]}}
    gatewayApi:
      RoutePolicy/a/z: {retry: {attempts: 5}}
      RoutePolicy/a/all: {retry: {attempts: 6}}
      RoutePolicy/a/last: {retry: {attempts: 7}}
    ingresses:
    - {name: a/z, rules: [z.x.io / Prefix web:80]}
    - {name: a/named, annotations: {scalws.io/policy: last}, rules: [h.x.io / Prefix web:80]}
    expect:
      actions:
        z.x.io prefix /: {action: {forward: {retries: 5}}}
        h.x.io prefix /: {action: {forward: {retries: 7}}}
      findings:
      - Ingress/a/named Note PolicyRequired ... a/all
      - Ingress/a/named Note PolicyRequired ... a/last
      - Ingress/a/z Note PolicyRequired ... a/z
      - Ingress/a/z Note PolicyRequired ... a/all
      - Ingress/a/z Note PolicyRequired ... a/last

  slow start applies to Ingresses and routes:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web, sessionPersistence: {sessionName: s}}]}
      RoutePolicy/a/p: {slowStartSeconds: 60, targetRefs: [*g]}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: p, load-balance: round_robin}, rules: [i.x.io / Prefix web:80]}
    expect:
      actions:
        h.x.io:80 prefix /: {action: {forward: {options: {slowStartSeconds: 60}}}}
        i.x.io prefix /: {action: {forward: {options: {slowStartSeconds: 60, balancing: roundRobin}}}}

  a route without such a policy records no sources:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web, timeouts: {request: 2s}}]}
      RoutePolicy/a/p: {maxBodyBytes: 10, targetRefs: [*g]}
    expect:
      actions: {"h.x.io:80 prefix /": {sources: null}}

  a stream gets only the PROXY protocol:
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: mail, port: 25, protocol: TCP}]}
      TCPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {backendProxyProtocol: V2, timeouts: {idleSeconds: 1}, targetRefs: [*g]}
    expect:
      resources:
        fragment/TCPRoute/a/r...: {actions: [{proxyProtocol: V2, sources: [{level: gateway, settings: [proxyProtocol]}]}]}
      findings: [TCPRoute/a/r Note FieldIgnored ... backendProxyProtocol]
