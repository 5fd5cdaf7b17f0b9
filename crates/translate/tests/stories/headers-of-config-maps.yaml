story: ConfigMaps supply response and authentication headers; an invalid one rejects the Ingress.
services: {demo/web: [10.0.0.1]}
fleet: {tenancy: {allowedResponseHeaders: [x-frame-OPTIONS, Server]}}
ingresses:
- {name: demo/answer, annotations: {custom-headers: demo/map}, rules: [h.x.io /a Prefix web:80]}
- {name: demo/auth, annotations: {auth-url: "http://auth.x.io:8080/", auth-proxy-set-headers: map}, rules: [h.x.io /b Prefix web:80]}
stories:
  variables count only for the service, and an empty value removes:
    configMaps: {demo/map: {X-Frame-Options: "$host\n", Server: ""}}
    expect:
      actions:
        h.x.io prefix /a: {responseHeaders: {set: [[x-frame-options, $host]], remove: [server]}}
        h.x.io prefix /b: {responseHeaders: null}
      users: ['[["server",[]],["x-frame-options",["host"]]]']
      resources:
        policy/demo/auth/access: {external: {requestHeaders: null, secretHeaders: "..."}}
        pool/demo/auth.x.io/8080/dns: {members: {dns: {host: auth.x.io., port: 8080}}, tls: null}
  a name that is not allowed, a variable that is not known:
    configMaps: {demo/map: {X-Other: $nothing}}
    expect:
      actions: &closed {h.x.io prefix /a: disabled, h.x.io prefix /b: disabled}
      findings:
      - Ingress/demo/answer Warning Rejected ... X-Other of ConfigMap demo/map is not allowed
      - Ingress/demo/auth Warning Rejected ... X-Other of ConfigMap demo/map is invalid
  a line break:
    configMaps: {demo/map: {Server: "a\nb: c"}}
    expect:
      actions: *closed
      findings: [Ingress/demo/answer Warning Rejected ... "Server" has a value, Ingress/demo/auth Warning Rejected ... demo/map]
  a header that frames the message:
    configMaps: {demo/map: {Content-Length: "0"}}
    expect: {findings: [Ingress/demo/answer Warning Rejected ... reserved for the proxy, Ingress/demo/auth Warning Rejected ... reserved for the proxy]}
  one name twice:
    configMaps: {demo/map: {Server: a, server: b}}
    expect: {findings: [Ingress/demo/answer Warning Rejected ... differs only in case, Ingress/demo/auth Warning Rejected]}
  no ConfigMap:
    expect:
      actions: *closed
      findings: [Ingress/demo/answer Warning Rejected ... demo/map does not exist, Ingress/demo/auth Warning Rejected]
