story: Fleet settings reach the configuration, and invalid ones are reported.
services: {demo/web: [10.0.0.1], scalws/pages: [10.0.0.3]}
ingresses: [{name: demo/a, rules: [h.x.io /a Prefix web:80]}]
stories:
  by default HSTS is on and no proxy is trusted:
    expect:
      resources:
        listener/tcp/443: {options: {hsts: max-age=31536000; includeSubDomains, forwarded: null, proxyProtocol: null, compression: null}}
  every setting reaches the listeners:
    certificates: {scalws/all: ["*.x.io"]}
    fleet:
      publicPorts: {http: 30080, https: 30443}
      tls: {defaultCertificate: all, rejectHandshake: true, versions: [TLSv1.3], http2: false}
      hsts: {maxAgeSeconds: 60, includeSubdomains: false, preload: true}
      forwarded: {trustedProxies: [10.1.2.3/8], header: CF-Connecting-IP, addressOnly: true, append: true}
      proxyProtocolSourceRanges: [192.0.2.1]
      backends: {keepAliveTimeoutSeconds: 4}
      headers: {allowUnderscores: true, request: {X-A: one, x-a: two}, response: {X-B: b}, hide: [Server]}
      accessLogFormat: IngressNginx
      compression: {encodings: [br, gzip, br], types: [text/html]}
    expect:
      resources:
        listener/tcp/80: {defaultCertificate: null, options: {publicPort: 30080, proxyProtocol: [192.0.2.1/32]}}
        listener/tcp/443:
          defaultCertificate: scalws/all
          unknownName: refuse
          options:
            publicPort: 30443
            tlsVersions: tls13
            http1Only: true
            hsts: max-age=60; preload
            forwarded: {trusted: [10.0.0.0/8], header: cf-connecting-ip, addressOnly: true, append: true}
            backendIdleMs: 4000
            underscoresInHeaders: true
            requestHeaders: {set: [[x-a, two]]}
            responseHeaders: {remove: [server], set: [[x-b, b]]}
            accessLog: ingressNginx
            compression: {encodings: [br, gzip], types: [text/html], minBytes: 256}
  headers have variables, and an invalid one removes the client's value:
    fleet:
      forwarded: {trustedProxies: [0.0.0.0/0], trustedHops: 2}
      headers: {request: {X-A: $host, X-B: "$$1", X-C: "", X-D: $unknown}, response: {X-E: $ssl_client_s_dn}}
    expect:
      resources:
        listener/tcp/443:
          options:
            forwarded: {hops: 2}
            requestHeaders: {remove: [x-c, x-d], set: [[x-b, $1]]}
            computedRequestHeaders: [[x-a, [host]]]
            computedResponseHeaders: [[x-e, [{certificate: subject}]]]
      findings: [ProxyFleet/scalws/default Warning SettingInvalid ... unknown variable]
  the limit for response headers has a default:
    fleet: {ingress: {defaults: {proxyBufferSizeBytes: 131072}}}
    expect:
      actions: {h.x.io prefix /a: {action: {forward: {options: {responseHeadBytes: 131072}}}}}
  missing referenced objects break no handshake or route:
    certificates: {demo/all: ["*.x.io"]}
    fleet: {tls: {defaultCertificate: all}, defaultBackend: {serviceName: web}}
    expect:
      resources: {listener/tcp/443: {protocol: tls, defaultCertificate: null}}
      hosts: {h.x.io: {owner: demo, certificates: [], routes: [prefix /a -> demo/web:80]}}
      findings:
      - ProxyFleet/scalws/default Warning SecretMissing ... scalws/all
      - ProxyFleet/scalws/default Warning ServiceNotFound ... scalws/web
  the default backend has unknown hosts and paths, under the lists of the fleet:
    fleet: {defaultBackend: {serviceName: pages}, defaultDenySourceRanges: [192.0.2.0/24]}
    expect:
      hosts:
        "*": {owner: scalws, certificates: [], routes: [prefix / -> scalws/pages:80]}
        h.x.io: {owner: demo, certificates: [], routes: [prefix /a -> demo/web:80, prefix / -> scalws/pages:80]}
      actions: {"* prefix /": {policies: [scalws/default/fleet-deny]}}
  a catch-all of an Ingress comes before it, and does not undo the refusal of handshakes:
    fleet: {defaultBackend: {serviceName: pages}, tls: {rejectHandshake: true}}
    ingresses: [{name: demo/a, default: "web:80"}]
    expect:
      hosts: {"*": {owner: demo, certificates: [], routes: [prefix / -> demo/web:80, prefix / -> scalws/pages:80]}}
      resources: {host/tcp/443/*: {tls: {terminate: {fallback: refuse}}}}
  an invalid setting is ignored and the others apply:
    fleet:
      ingress: {redirectStatusCode: 200, defaults: {proxyBodySizeBytes: 8m, forceSSLRedirect: true}}
      hsts: {maxageseconds: 5, enabled: false}
      headers: {request: {Host: a}, response: {X-A: "a\nb", X-B: b}}
      tls: {versions: [TLSv1.1]}
      ofANewerVersion: 1
    expect:
      served: {Ingress/demo/a: Full, ProxyFleet/scalws/default: Partly}
      actions: {h.x.io prefix /a: {toHttps: {status: 308}}}
      resources: {listener/tcp/443: {options: {hsts: null, requestHeaders: null, responseHeaders: {set: [[x-b, b]]}}}}
      findings:
      - Ingress/demo/a Note RedirectedToHttps ... trustedProxies
      - ProxyFleet/scalws/default Warning SettingInvalid ... 200 must be one of [301,302,303,307,308]
      - ProxyFleet/scalws/default Warning SettingInvalid ... "8m" must be 0 to
      - ProxyFleet/scalws/default Warning SettingInvalid ... did you mean maxAgeSeconds?
      - ProxyFleet/scalws/default Warning SettingInvalid ... reserved headers
      - ProxyFleet/scalws/default Warning SettingInvalid ... spec.settings.headers.response.X-A
      - ProxyFleet/scalws/default Warning SettingInvalid ... "TLSv1.1" must be one of
      - ProxyFleet/scalws/default Warning SettingInvalid ... spec.settings.ofANewerVersion
