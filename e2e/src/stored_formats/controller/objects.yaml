# What the recorded controller serves. The fleet `default` has three proxies, and the fleet `idle` has none.
{apiVersion: v1, kind: Namespace, metadata: {name: scalws}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: acme}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: blog}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: blog}, spec: {ports: [{port: 80}]}}
---
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: DaemonSet, name: default}
  addresses: [192.0.2.1]
  rollout: {strategy: Canary}
  extraPorts: [{port: 5432, protocol: TCP}]
  settings:
    blockedSourceRanges: [198.51.100.0/24]
    blockedUserAgents: [badbot]
---
# Its settings differ from the defaults wherever they can.
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: idle, namespace: scalws}
spec:
  workload: {kind: Deployment, name: idle}
  serviceName: idle
  rollout: {strategy: Canary}
  listeners: [{name: http, port: 8080, protocol: HTTP}, {name: https, port: 8443, protocol: HTTPS}]
  extraPorts: [{port: 53, containerPort: 5353, protocol: UDP}]
  settings:
    accessLogFormat: IngressNginx
    backends: {keepAliveTimeoutSeconds: 21}
    blockedSourceRanges: [198.51.100.0/24]
    blockedUserAgents: [badbot]
    clients:
      bodyTimeoutSeconds: 31
      headerTimeoutSeconds: 32
      keepAliveTimeoutSeconds: 33
      maxHeaderBytes: 20000
      sendTimeoutSeconds: 34
      streamIdleTimeoutSeconds: 35
      udpIdleTimeoutSeconds: 36
    compression: {encodings: [zstd, gzip], minBytes: 500, types: [text/html]}
    defaultAllowSourceRanges: [10.0.0.0/8]
    defaultBackend: {serviceName: errors, port: 8080}
    defaultDenySourceRanges: [10.9.0.0/16]
    forwarded: {addressOnly: true, append: true, header: X-Client, trustedHops: 2, trustedProxies: [10.1.0.0/16]}
    globalAuth:
      url: http://auth.scalws.svc/check
      method: HEAD
      responseHeaders: [X-User]
      signinURL: https://login.example.com/
      signinRedirectParam: next
    headers: {allowUnderscores: true, hide: [X-Powered-By], request: {X-Fleet: idle}, response: {X-Frame-Options: DENY}}
    hsts: {enabled: false, includeSubdomains: false, maxAgeSeconds: 600, preload: true}
    ingress:
      annotationsPrefix: ingress.example.com
      limitStatusCode: 429
      noRedirectPaths: [/plain]
      redirectStatusCode: 301
      defaults:
        customHTTPErrors: [502]
        forceSSLRedirect: true
        preserveTrailingSlash: true
        proxyBodySizeBytes: 4096
        proxyBufferSizeBytes: 131072
        proxyBuffering: true
        proxyConnectTimeoutSeconds: 3
        proxyNextUpstream: [error, http_502]
        proxyNextUpstreamTimeoutSeconds: 7
        proxyNextUpstreamTries: 2
        proxyReadTimeoutSeconds: 41
        proxyRequestBuffering: false
        proxySendTimeoutSeconds: 42
        roundRobin: true
        serviceUpstream: true
        sslRedirect: false
    noAuthPaths: [/public]
    proxyProtocolSourceRanges: [10.2.0.0/16]
    publicPorts: {http: 30080, https: 30443}
    tenancy:
      allowedResponseHeaders: [X-Frame-Options]
      budget: {fleetBytes: 65536, namespaceBytes: 4194304, namespaces: {blog: 8388608}}
      crossNamespacePaths: true
      domains:
      - {domain: example.com, namespaces: [shop, blog]}
      - host: www.example.org
        namespaceSelector: {matchLabels: {team: web}, matchExpressions: [{key: tier, operator: In, values: [public]}]}
      externalNames: [shop]
      globalAuthOptOut: [shop]
      ignoreSnippets: [blog]
      requireAssignment: true
      requiredPolicies: [{domain: example.org, policy: scalws/office}]
      subrequestTargets: [10.3.0.0/16]
      unverifiedBackends: [shop]
    tls: {acme: true, defaultCertificate: default, http2: false, rejectHandshake: true, versions: [TLSv1.3]}
    tracing: {enabled: true, trustIncomingSpan: false}
---
apiVersion: scalws.io/v1alpha1
kind: ProxyFleetTemplate
metadata: {name: own, namespace: scalws}
spec:
  autoscaling: {minReplicas: 2, maxReplicas: 4}
  podDisruptionBudget: {minAvailable: 1}
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 2}}
  service: {type: LoadBalancer, externalTrafficPolicy: Local, labels: {tier: public}}
  internalService: {type: ClusterIP, annotations: {example.com/internal: "true"}}
  limits: {gateways: 5, gatewaysPerNamespace: 2, replicas: 4, namespaces: [shop], labels: ["*"]}
  settings: {blockedUserAgents: [badbot]}
  pod:
    spec:
      containers: [{name: scalwsd, image: example.com/scalws-proxy}]
      volumes: [{name: ca-bundle, emptyDir: {}}]
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: edge}, spec: {controller: scalws.io/ingress-controller}}
---
# The recorder deletes this class.
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: retired}, spec: {controller: scalws.io/ingress-controller}}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: idle}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws, name: idle}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: ok, namespace: shop}
spec:
  rules: [{when: [{methods: [GET]}], respond: {statusCode: 200, body: ok}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: shared}
spec: {controllerName: scalws.io/gateway-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: own}
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleetTemplate, namespace: scalws, name: own}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: shared, namespace: shop}
spec:
  gatewayClassName: shared
  listeners:
  - {name: http, port: 80, protocol: HTTP, hostname: api.example.com}
  - {name: tcp, port: 5432, protocol: TCP, allowedRoutes: {namespaces: {from: All}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: own, namespace: shop}
spec:
  gatewayClassName: own
  infrastructure: {labels: {team: shop}}
  listeners: [{name: http, port: 8080, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: api, namespace: shop}
spec:
  parentRefs: [{name: shared, sectionName: http}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: database, namespace: blog}
spec:
  parentRefs: [{name: shared, namespace: shop, sectionName: tcp}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: api, namespace: shop}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: api}]
  allowSourceRanges: [10.0.0.0/8]
  denySourceRanges: [10.9.0.0/16]
  backendProxyProtocol: V2
  compression: {encodings: [gzip], minBytes: 100, types: [application/json]}
  cors: {allowOrigins: ["https://app.example.com"], allowMethods: [GET], allowCredentials: true, maxAge: 60}
  limits: {concurrent: 50, byHeader: X-Key, statusCode: 429, rates: [{requests: 10, periodSeconds: 60, burst: 5}]}
  loadBalancing: {algorithm: ConsistentHash, header: X-Key}
  maxBodyBytes: 1024
  requestHeaders: {set: [{name: X-Api, value: "1"}], remove: [X-Debug]}
  responseHeaders: {set: [{name: Cache-Control, value: no-store, onlyOnSuccess: true}]}
  retry: {attempts: 2, backoffMilliseconds: 50, statusCodes: [503]}
  timeouts: {connectSeconds: 2, requestSeconds: 20}
