# The values of the installation that is upgraded. They must be valid for the previous release.
controller:
  statusPage: true
fleet:
  drain: {delaySeconds: 5, timeoutSeconds: 10}
  rollout: {strategy: Canary}
  podDisruptionBudget: {maxUnavailable: 25%}
  extraPorts: [{port: 8443, protocol: HTTPS}]
  # After the default of 5 ms, a busy proxy would admit a request that the store denies.
  rateLimitStore: {timeoutMilliseconds: 1000}
  settings:
    blockedSourceRanges: &blocked [203.0.113.64/26]
    blockedUserAgents: [badbot]
    defaultDenySourceRanges: [203.0.113.128/26]
    # The addresses that the test's requests come from, so that it can name a client in X-Forwarded-For.
    forwarded: &forwarded
      trustedProxies: [10.244.0.1/32, 192.0.2.0/24, 198.51.100.0/24]
      append: true
    hsts: {maxAgeSeconds: 63072000, preload: true}
    compression: &compression {encodings: [gzip, br], minBytes: 1}
    headers:
      request: {X-Edge: $host}
      response: {X-Fleet: shared}
      hide: [X-Powered-By]
    clients: {keepAliveTimeoutSeconds: 620}
    backends: {keepAliveTimeoutSeconds: 30}
    tls: {defaultCertificate: default-tls}
    globalAuth:
      url: http://login.platform.svc.cluster.local/auth
      responseHeaders: [X-Auth-Request-User]
    noAuthPaths: [/.well-known/acme-challenge, /public]
    ingress:
      defaults: {proxyBodySizeBytes: 8388608, proxyReadTimeoutSeconds: 120}
    tenancy:
      crossNamespacePaths: true
      domains:
      - {domain: example.org, namespaces: [guides]}
      - {host: protected.test, namespaces: [team]}
      requiredPolicies:
      - {policy: platform/baseline, domain: "*"}
      - {policy: firewall/firewall, domain: protected.test}
      subrequestTargets: [platform/login, scalws-system/scalws-default]
      globalAuthOptOut: [team]
      unverifiedBackends: [team]
      budget: {namespaces: {guides: 268435456}}
gatewayFleets:
  replicas: 2
  settings:
    blockedSourceRanges: *blocked
    forwarded: *forwarded
    compression: *compression
    headers:
      response: {X-Fleet: own}
