# The servers in the URLs of mirrors, authentication requests and key sets need permission.
services: {a/web: [10.0.0.1], a/login: [10.0.0.2], sso/login: [10.0.0.3], sso/admin: [10.0.0.4]}
stories:
  a Service of the same namespace is reached through its endpoints, by any of its names:
    ingresses:
    - {name: a/i, annotations: {auth-url: "http://login.a.svc.cluster.local/", mirror-target: "http://login.a:8080/"}, rules: [h.x.io / Prefix web:80]}
    expect:
      members: {"a/web:80": ["10.0.0.1:8080"], "a/login:80": ["10.0.0.2:8080"]}
      resources:
        pool/a/login.a.svc.cluster.local/80/dns: {members: {set: a/login...}, restriction: {namespace: a}}
        pool/a/login.a/8080/dns: {members: {set: a/login...}}
  a Service of another namespace and a private address are denied, with the fix:
    gatewayApi:
      RoutePolicy/a/keys: {jwt: {issuer: i, audiences: [a], jwks: {url: "https://login.sso.svc/keys"}}}
      RoutePolicy/a/auth: {externalAuth: {url: "http://10.0.0.3/"}}
    ingresses:
    - {name: a/a, annotations: {auth-url: "http://login.sso.svc.cluster.local/"}, rules: [h.x.io /a Prefix web:80]}
    - {name: a/b, annotations: {auth-url: "http://login.sso.svc/"}, rules: [h.x.io /b Prefix web:80]}
    - {name: a/c, annotations: {auth-url: "http://missing.sso.svc/"}, rules: [h.x.io /c Prefix web:80]}
    - {name: a/d, annotations: {mirror-target: "http://10.0.0.3:8080/"}, rules: [h.x.io /d Prefix web:80]}
    - {name: a/e, annotations: {scalws.io/policy: keys}, rules: [h.x.io /e Prefix web:80]}
    - {name: a/f, annotations: {scalws.io/policy: auth}, rules: [h.x.io /f Prefix web:80]}
    expect:
      members: {"a/web:80": ["10.0.0.1:8080"]}
      actions:
        h.x.io prefix /d: {action: {forward: {options: null}}}
      findings:
      - Ingress/a/a Warning Rejected ... add sso/login to spec.settings.tenancy.subrequestTargets
      - Ingress/a/b Warning Rejected ... add sso/login to spec.settings.tenancy.subrequestTargets
      - Ingress/a/c Warning Rejected ... add sso/missing to spec.settings.tenancy.subrequestTargets
      - Ingress/a/d Warning AnnotationIgnored ... add 10.0.0.3 to spec.settings.tenancy.subrequestTargets
      - Ingress/a/e Warning Rejected ... from kind RoutePolicy in namespace a, or ask the fleet owner to add sso/login
      - Ingress/a/f Warning Rejected ... add 10.0.0.3 to spec.settings.tenancy.subrequestTargets
  no namespace captures a public name, with a Service and a grant or through the search domains:
    fleet: {globalAuth: {url: "http://login.sso/"}, tenancy: {subrequestTargets: [pod.login.sso]}}
    gatewayApi:
      ReferenceGrant/sso/all: {from: [{group: networking.k8s.io, kind: Ingress, namespace: a}], to: [{group: "", kind: Service}]}
    ingresses:
    - {name: a/i, annotations: {auth-url: "http://login.sso/", mirror-target: "http://pod.login.sso/"}, rules: [h.x.io / Prefix web:80]}
    - {name: a/j, annotations: {auth-url: "http://login.sso.svc.x.io/", mirror-target: "http://deleted.a/"}, rules: [j.x.io / Prefix web:80]}
    expect:
      resources:
        pool/a/login.sso.svc.x.io/80/dns: {members: {dns: {host: login.sso.svc.x.io.}}}
        pool/a/deleted.a/80/dns: {members: {dns: {host: deleted.a.svc}}}
        pool/a/login.sso/80/dns: {members: {dns: {host: login.sso.}}, restriction: {namespace: a}}
        pool/a/pod.login.sso/80/dns: {members: {dns: {host: pod.login.sso.}}}
        pool/scalws/login.sso/80/dns-fleet: {members: {dns: {host: login.sso.}}}
  a short name means a Service that the fleet lists:
    fleet: {globalAuth: {url: "http://login.sso/"}, tenancy: {subrequestTargets: [sso/login]}}
    ingresses: [{name: a/i, annotations: {auth-url: "http://login.sso/"}, rules: [h.x.io / Prefix web:80]}]
    expect:
      resources:
        pool/a/login.sso/80/dns: {members: {set: sso/login...}}
        pool/scalws/login.sso/80/dns-fleet: {members: {dns: {host: login.sso.svc}}}
  a ReferenceGrant opens one Service to one kind:
    gatewayApi:
      ReferenceGrant/sso/login:
        from: [{group: networking.k8s.io, kind: Ingress, namespace: a}]
        to: [{group: "", kind: Service, name: login}]
      ReferenceGrant/sso/admin:
        from: [{group: scalws.io, kind: RoutePolicy, namespace: a}]
        to: [{group: "", kind: Service, name: admin}]
      RoutePolicy/a/p: {externalAuth: {url: "http://admin.sso.svc/"}}
    ingresses:
    - {name: a/a, annotations: {auth-url: "http://login.sso.svc/"}, rules: [h.x.io /a Prefix web:80]}
    - {name: a/b, annotations: {auth-url: "http://admin.sso.svc/"}, rules: [h.x.io /b Prefix web:80]}
    - {name: a/c, annotations: {scalws.io/policy: p}, rules: [h.x.io /c Prefix web:80]}
    expect:
      members: {"a/web:80": ["10.0.0.1:8080"], "sso/login:80": ["10.0.0.3:8080"], "sso/admin:80": ["10.0.0.4:8080"]}
      resources:
        pool/a/login.sso.svc/80/dns: {members: {set: sso/login...}, restriction: {namespace: sso}}
      findings: [Ingress/a/b Warning Rejected ... add sso/admin to]
  the fleet opens Services, names and networks, and its own URL is trusted:
    fleet:
      globalAuth: {url: "http://10.0.0.4/"}
      tenancy: {subrequestTargets: [sso/login, id.corp.x.io, 10.8.0.0/16]}
    ingresses:
    - {name: a/a, annotations: {auth-url: "http://login.sso.svc/", mirror-target: "http://10.8.0.1/"}, rules: [h.x.io /a Prefix web:80]}
    - {name: a/b, annotations: {auth-url: "http://id.corp.x.io/", mirror-target: "http://copy.x.io/"}, rules: [h.x.io /b Prefix web:80]}
    - {name: scalws/c, annotations: {auth-url: "http://10.0.0.4/"}, rules: [c.x.io / Prefix web:80]}
    expect:
      resources:
        pool/a/login.sso.svc/80/dns: {members: {set: sso/login...}}
        pool/a/10.8.0.1/80/dns: {restriction: {allow: [10.8.0.0/16]}}
        pool/a/id.corp.x.io/80/dns: {restriction: null}
        pool/a/copy.x.io/80/dns: {restriction: {namespace: a}}
        pool/scalws/10.0.0.4/80/dns-fleet: {restriction: null}
      findings: [Ingress/scalws/c Warning Rejected ... 10.0.0.4 is not a public address]
  the proxy checks the address of an ExternalName Service, but not the pods that a selector finds:
    fleet: {tenancy: {externalNames: [a]}}
    objects:
    - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: alias}, spec: {type: ExternalName, externalName: admin.sso.svc.cluster.local}}
    - {apiVersion: v1, kind: Service, metadata: {namespace: a, name: pods}, spec: {selector: {app: a}, ports: [{port: 80}]}}
    ingresses:
    - {name: a/i, annotations: {auth-url: "http://alias.a.svc/", mirror-target: "http://pods.a.svc/"}, rules: [h.x.io / Prefix web:80]}
    expect:
      resources:
        pool/a/alias.a.svc/80/dns: {members: {dns: {host: alias.a.svc}}, restriction: {namespace: a}}
        pool/a/pods.a.svc/80/dns: {members: {set: a/pods...}, restriction: null}
  the proxy learns the ports of the fleet's TCPRoutes:
    objects:
    - apiVersion: scalws.io/v1alpha1
      kind: ProxyFleet
      metadata: {namespace: scalws, name: default}
      spec: {workload: {kind: Deployment, name: edge}, extraPorts: [{port: 9000, containerPort: 19000, protocol: TCP}, {port: 8443, protocol: TLS}]}
    ingresses:
    - {name: a/i, annotations: {mirror-target: "http://fleet.x.io:9000/"}, rules: [h.x.io / Prefix web:80]}
    expect:
      resources:
        pool/a/fleet.x.io/9000/dns: {restriction: {tcpPorts: [9000]}}
  a route with a policy whose URL is denied fails closed:
    fleet: {tenancy: {subrequestTargets: [sso/login]}}
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io}]}
      RoutePolicy/a/denied: {externalAuth: {url: "http://admin.sso.svc/"}}
      RoutePolicy/a/listed: {externalAuth: {url: "http://login.sso.svc/"}}
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules:
        - {matches: [{path: {value: /a}}], backendRefs: &web [{name: web, port: 80}], filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: denied}}]}
        - {matches: [{path: {value: /b}}], backendRefs: *web, filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: listed}}]}
    expect:
      members: {"a/web:80": ["10.0.0.1:8080"], "sso/login:80": ["10.0.0.3:8080"]}
      actions:
        h.x.io:80 prefix /a: {action: {respond: 500}}
      findings:
      - HTTPRoute/a/r Warning ... add sso/admin to spec.settings.tenancy.subrequestTargets
  a route of another namespace does not learn the server that a policy was denied:
    gatewayApi:
      Gateway/sso/g: {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io, allowedRoutes: {namespaces: {from: All}}}]}
      RoutePolicy/sso/p: {externalAuth: {url: "http://hidden.third.svc/"}, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g}]}
      HTTPRoute/a/r: {parentRefs: [{namespace: sso, name: g}], rules: [{backendRefs: *web}]}
    expect:
      actions: {h.x.io:80 prefix /: {action: {respond: 500}}}
      findings: [HTTPRoute/a/r Warning ... contact its owner]
