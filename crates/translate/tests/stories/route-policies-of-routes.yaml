story: RoutePolicies attach to Gateway API objects by targetRefs and ExtensionRef filters, and all levels add up.
services: {a/web: [10.0.0.1], b/web: [10.0.1.1]}
secrets: {a/users: {auth: "ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw="}}
stories:
  policies are ordered from the fleet to the filters, and oldest first within a level:
    fleet: {blockedSourceRanges: [192.0.2.0/24], blockedUserAgents: [bot], globalAuth: {url: "http://sso.x.io/"}}
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        allowedListeners: {namespaces: {from: All}}
        listeners: [{name: http, port: 80, protocol: HTTP, hostname: g.x.io}]
      ListenerSet/b/s:
        parentRef: {namespace: a, name: g}
        listeners: [{name: one, port: 80, protocol: HTTP, hostname: one.x.io}, {name: two, port: 80, protocol: HTTP, hostname: two.x.io}]
      HTTPRoute/b/r:
        parentRefs: [{kind: ListenerSet, name: s}]
        rules:
        - name: admin
          matches: [{path: {value: /admin}}]
          filters:
          - {type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: filter}}
          - {type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: set}}
          backendRefs: &web [{name: web, port: 80}]
        - backendRefs: *web
      RoutePolicy/a/new: {created: 2, denySourceRanges: &some [10.0.0.0/8], targetRefs: [&g {group: gateway.networking.k8s.io, kind: Gateway, name: g}]}
      RoutePolicy/a/old: {created: 1, denySourceRanges: *some, maxBodyBytes: 20, targetRefs: [*g]}
      RoutePolicy/b/set: {denySourceRanges: *some, targetRefs: [{group: gateway.networking.k8s.io, kind: ListenerSet, name: s}]}
      RoutePolicy/b/two:
        rules: [{respond: {statusCode: 200}}]
        targetRefs: [{group: gateway.networking.k8s.io, kind: ListenerSet, name: s, sectionName: two}]
      RoutePolicy/b/route: {denySourceRanges: *some, maxBodyBytes: 0, targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: r}]}
      RoutePolicy/b/rule: {denySourceRanges: *some, targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: r, sectionName: admin}]}
      RoutePolicy/b/filter: {denySourceRanges: *some, maxBodyBytes: 10}
    expect:
      conditions:
      - Gateway/a/g scalws.io/RoutePolicyAffected=true Affected
      - HTTPRoute/b/r on s scalws.io/RoutePolicyAffected=true Affected
      - ListenerSet/b/s scalws.io/RoutePolicyAffected=true Affected
      actions:
        one.x.io:80 prefix /admin:
          action: {forward: {options: {bodyBytes: 10}}}
          policies: [scalws/default/fleet-agents, a/old/..., a/new/..., b/set/..., scalws/default/fleet-auth, b/route/..., b/rule/..., b/filter/...]
        two.x.io:80 prefix /:
          action: {forward: {options: {bodyBytes: 20}}}
          policies: [scalws/default/fleet-agents, scalws/default/fleet-auth, a/old/..., a/new/..., b/set/..., b/two/..., b/route/...]

  only the authentication of a parent is lifted below noAuthPaths, and not after a rewrite:
    fleet: {noAuthPaths: [/open]}
    gatewayApi:
      Gateway/a/g: &gateway {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io, allowedRoutes: {namespaces: {from: All}}}]}
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules:
        - {matches: [{path: {value: /open/a}}], backendRefs: *web}
        - {matches: [{path: {value: /open/b}}], backendRefs: *web, filters: [&p {type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: p}}]}
        - {matches: [{path: {value: /open/c}}], backendRefs: *web, filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplaceFullPath, replaceFullPath: /}}}]}
      RoutePolicy/a/p: {externalAuth: {url: "http://sso.x.io/", responseHeaders: [X-User]}, targetRefs: [*g]}
    expect:
      actions:
        h.x.io:80 prefix /open/a: {policies: [a/p/RoutePolicy], authExemptions: [[a/p/RoutePolicy, all]]}
        h.x.io:80 prefix /open/b: {policies: [a/p/RoutePolicy], authExemptions: null}
        h.x.io:80 prefix /open/c: {policies: [a/p/RoutePolicy], authExemptions: null}

  a policy with the singular targetRef closes its target:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {basicAuth: {secretName: users}, targetRef: {group: gateway.networking.k8s.io, kind: HTTPRoute, name: r}}
    expect:
      actions: {"h.x.io:80 prefix /": {action: {respond: 500}}}
      findings:
      - HTTPRoute/a/r Warning RuleInvalid ... spec.targetRef
      - RoutePolicy/a/p Warning Rejected

  a missing or invalid policy closes the rules that it covers:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules:
        - {backendRefs: *web}
        - {matches: [{path: {value: /missing}}], backendRefs: *web, filters: [*p]}
      HTTPRoute/a/s:
        parentRefs: [{name: g}]
        rules:
        - {name: closed, matches: [{path: {value: /invalid}}], backendRefs: *web}
        - {matches: [{path: {value: /backend}}], backendRefs: [{name: web, port: 80, filters: [*p]}]}
      HTTPRoute/a/t:
        parentRefs: [{name: g}]
        rules: [{matches: [{path: {value: /kind}}], backendRefs: *web, filters: [{type: ExtensionRef, extensionRef: {group: x.io, kind: RoutePolicy, name: p}}]}]
      RoutePolicy/a/undecodable: {requestHeaders: {set: [{name: a, value: 1234}]}, targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: s, sectionName: closed}]}
    expect:
      actions:
        h.x.io:80 prefix /: {action: {forward: {}}}
        h.x.io:80 prefix /missing: &closed {action: {respond: 500}}
        h.x.io:80 prefix /invalid: *closed
        h.x.io:80 prefix /backend: *closed
        h.x.io:80 prefix /kind: *closed
      conditions:
      - HTTPRoute/a/r on g ResolvedRefs=false PolicyNotFound
      - HTTPRoute/a/r on g PartiallyInvalid=true UnsupportedValue
      - HTTPRoute/a/s on g ResolvedRefs=false PolicyInvalid
      - HTTPRoute/a/s on g PartiallyInvalid=true UnsupportedValue
      - HTTPRoute/a/t on g ResolvedRefs=false InvalidKind
      - HTTPRoute/a/t on g PartiallyInvalid=true UnsupportedValue
      - RoutePolicy/a/undecodable Accepted=false Invalid
      findings:
      - "HTTPRoute/a/r Warning RuleInvalid: spec.rules[1].filters[0]: RoutePolicy a/p does not exist"
      - "HTTPRoute/a/s Warning RuleInvalid: spec.rules[0]: RoutePolicy a/undecodable: spec.requestHeaders.set[0].value: expected a string; put it in quotes"
      - HTTPRoute/a/s Warning RuleInvalid ... ExtensionRef is not supported on a backend
      - HTTPRoute/a/t Warning RuleInvalid ... the only extension filter
      - RoutePolicy/a/undecodable Warning Rejected

  another namespace learns only that the policy of a Gateway is invalid:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/b/r: {parentRefs: [{namespace: a, name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {basicAuth: {secretName: gone}, targetRefs: [*g]}
    expect:
      actions: {h.x.io:80 prefix /: *closed}
      findings:
      - "HTTPRoute/b/r Warning RuleInvalid: spec.rules[0]: RoutePolicy a/p is invalid; contact its owner"
      - RoutePolicy/a/p Warning ReferenceInvalid ... Secret a/gone

  a route gets the policies of all merged Gateways, and none from a Gateway that has lost the host:
    gatewayApi:
      Gateway/a/g: {created: 1, gatewayClassName: scalws, listeners: &listeners [{name: http, port: 80, protocol: HTTP, hostname: h.x.io, allowedRoutes: {namespaces: {from: All}}}]}
      Gateway/a/open: {created: 1, gatewayClassName: scalws, listeners: *listeners}
      Gateway/b/g: {created: 2, gatewayClassName: scalws, listeners: *listeners}
      HTTPRoute/b/r: {parentRefs: [{name: g}, {namespace: a, name: open}, {namespace: a, name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {basicAuth: {secretName: users}, targetRefs: [*g]}
      RoutePolicy/b/p: {rules: [{respond: {statusCode: 200}}], targetRefs: [*g]}
    expect:
      actions: {h.x.io:80 prefix /: {policies: [a/p/RoutePolicy]}}
      findings: [Gateway/a/g Note Merged, Gateway/a/open Note Merged, Gateway/b/g Warning, HTTPRoute/b/r Warning NotAttached]

  a missing target or section is reported, and a rule that only responds needs no backend:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{filters: [*p]}]}
      RoutePolicy/a/p: {rules: [{redirect: {url: /new}}], targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: gone}, *g]}
      RoutePolicy/a/q: {maxBodyBytes: 1, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g, sectionName: gone}]}
    expect:
      actions: {h.x.io:80 prefix /: {policies: [a/p/RoutePolicy]}}
      conditions:
      - Gateway/a/g scalws.io/RoutePolicyAffected=true Affected
      - HTTPRoute/a/r on g scalws.io/RoutePolicyAffected=true Affected
      - RoutePolicy/a/p ResolvedRefs=false TargetNotFound
      - RoutePolicy/a/q Accepted=false TargetNotFound
      - RoutePolicy/a/q ResolvedRefs=false TargetNotFound
      findings:
      - "RoutePolicy/a/p Warning ReferenceInvalid: spec.targetRefs[0]: HTTPRoute a/gone does not exist"
      - RoutePolicy/a/q Warning ReferenceInvalid ... has no listener or rule named "gone"
      - Gateway/a/g Warning PolicyDetached ... RoutePolicy a/q has no effect

  an access policy whose rule was renamed closes that route and no other:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{name: admin-v2, matches: [{path: {value: /admin}}], backendRefs: *web}]}
      HTTPRoute/a/s: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {allowSourceRanges: *some, targetRefs: [&admin {group: gateway.networking.k8s.io, kind: HTTPRoute, name: r, sectionName: admin}]}
    expect:
      actions:
        h.x.io:80 prefix /admin: *closed
        h.x.io:80 prefix /: &served {action: {forward: {}}}
      findings:
      - 'HTTPRoute/a/r Warning RuleInvalid: spec.rules[0]: RoutePolicy a/p protects the rule "admin", which HTTPRoute a/r does not have'
      - HTTPRoute/a/r Warning PolicyDetached ... its requests are not served
      - RoutePolicy/a/p Warning ReferenceInvalid ... so none of them is served

  an invalid policy whose rule was renamed closes the route:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {basicAuht: {secretName: users}, targetRefs: [*admin]}
    expect:
      actions: {h.x.io:80 prefix /: *closed}
      findings: [HTTPRoute/a/r Warning RuleInvalid, HTTPRoute/a/r Warning PolicyDetached, RoutePolicy/a/p Warning Rejected, RoutePolicy/a/p Warning ReferenceInvalid]

  a missing rule closes nothing if the policy also names the whole route:
    gatewayApi:
      Gateway/a/g: *gateway
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {allowSourceRanges: *some, targetRefs: [*admin, {group: gateway.networking.k8s.io, kind: HTTPRoute, name: r}]}
    expect:
      actions: {h.x.io:80 prefix /: {policies: [a/p/RoutePolicy], action: {forward: {}}}}
      findings: [HTTPRoute/a/r Warning PolicyDetached, RoutePolicy/a/p Warning ReferenceInvalid]

  an access policy whose listener was renamed closes the listeners of that Gateway or ListenerSet only:
    gatewayApi:
      Gateway/a/g:
        gatewayClassName: scalws
        allowedListeners: {namespaces: {from: All}}
        listeners: [{name: http, port: 80, protocol: HTTP, hostname: g.x.io}, {name: tcp, port: 9000, protocol: TCP}]
      ListenerSet/b/one: {parentRef: {namespace: a, name: g}, listeners: [{name: http, port: 80, protocol: HTTP, hostname: one.x.io}]}
      ListenerSet/b/two: {parentRef: {namespace: a, name: g}, listeners: [{name: http, port: 80, protocol: HTTP, hostname: two.x.io}]}
      HTTPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      TCPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      HTTPRoute/b/r: {parentRefs: [{kind: ListenerSet, name: one}, {kind: ListenerSet, name: two}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/p: {basicAuth: {secretName: users}, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g, sectionName: gone}]}
      RoutePolicy/b/p: {denySourceRanges: *some, targetRefs: [{group: gateway.networking.k8s.io, kind: ListenerSet, name: two, sectionName: gone}]}
    expect:
      actions:
        g.x.io:80 prefix /: *closed
        "*:9000 stream": {action: {stream: []}}
        one.x.io:80 prefix /: *served
        two.x.io:80 prefix /: *closed
      findings:
      - Gateway/a/g Warning PolicyDetached ... protects the listener "gone"
      - ListenerSet/b/two Warning PolicyDetached
      - HTTPRoute/a/r Warning RuleInvalid ... which Gateway a/g does not have
      - TCPRoute/a/r Warning RuleInvalid
      - HTTPRoute/b/r Warning RuleInvalid ... which ListenerSet b/two does not have
      - RoutePolicy/a/p Warning ReferenceInvalid
      - RoutePolicy/b/p Warning ReferenceInvalid

  a stream gets address lists, and refuses all traffic with authentication:
    fleet: {blockedUserAgents: [bot]}
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: tcp, port: 9000, protocol: TCP}, {name: auth, port: 9001, protocol: TCP}]}
      TCPRoute/a/r: {parentRefs: [{name: g}], rules: [{backendRefs: *web}]}
      RoutePolicy/a/list: {allowSourceRanges: *some, maxBodyBytes: 1, targetRefs: [*g]}
      RoutePolicy/a/auth: {basicAuth: {secretName: users}, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g, sectionName: auth}]}
    expect:
      actions:
        "*:9000 stream": {policies: [a/list/RoutePolicy], action: {stream: [{pool: {}}]}}
        "*:9001 stream": {action: {stream: []}}
      findings:
      - TCPRoute/a/r Warning RuleInvalid ... cannot be enforced without HTTP
      - TCPRoute/a/r Note FieldIgnored ... only the address lists of RoutePolicy a/list

  a policy applies to the named rule of a GRPCRoute:
    gatewayApi:
      Gateway/a/g: *gateway
      GRPCRoute/a/r: {parentRefs: [{name: g}], rules: [{name: calls, backendRefs: *web}]}
      RoutePolicy/a/p: {denySourceRanges: *some, targetRefs: [{group: gateway.networking.k8s.io, kind: GRPCRoute, name: r, sectionName: calls}]}
    expect:
      conditions: [GRPCRoute/a/r on g scalws.io/RoutePolicyAffected=true Affected]
      actions: {h.x.io:80 ...: {policies: [a/p/RoutePolicy]}}
