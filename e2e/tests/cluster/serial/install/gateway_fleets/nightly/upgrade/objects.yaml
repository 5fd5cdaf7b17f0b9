# What real installations have besides the examples. Each Service without a selector gets an echo server.

# The examples `shop` and `ingress-nginx` keep the class of the controller that they came from.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: nginx}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws-system, name: default}
---
# The service of globalAuth.
apiVersion: v1
kind: Service
metadata: {name: login, namespace: platform}
spec:
  ports: [{name: http, port: 80}]
---
# The fleet requires this policy for every domain.
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: baseline, namespace: platform}
spec:
  responseHeaders:
    set: [{name: X-Frame-Options, value: DENY}]
  rules:
  - when: [{path: {prefix: [/.git]}}]
    respond: {statusCode: 404}
---
# A Gateway on the shared fleet that admits the routes of all namespaces.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: shared, namespace: platform}
spec:
  gatewayClassName: scalws
  listeners:
  - {name: http, port: 80, protocol: HTTP, hostname: "*.apps.test", allowedRoutes: &all {namespaces: {from: All}}}
  - {name: https, port: 443, protocol: HTTPS, hostname: "*.apps.test", allowedRoutes: *all, tls: &tls {certificateRefs: [{name: apps-tls}]}}
  - {name: extra, port: 8443, protocol: HTTPS, hostname: "*.apps.test", allowedRoutes: *all, tls: *tls}
---
apiVersion: v1
kind: Service
metadata: {name: app, namespace: team}
spec:
  ports: [{name: http, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: app, namespace: team}
spec:
  parentRefs: [{name: shared, namespace: platform}]
  hostnames: [team.apps.test]
  rules:
  - backendRefs: [{name: app, port: 80}]
  - matches: [{path: {value: /public}}]
    backendRefs: [{name: app, port: 80}]
  - matches: [{path: {value: /office}}]
    filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: office}}]
    backendRefs: [{name: app, port: 80}]
  - matches: [{path: {value: /generous}}]
    filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: generous}}]
    backendRefs: [{name: app, port: 80}]
  - matches: [{path: {value: /once-a-day}}]
    filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: once-a-day}}]
    backendRefs: [{name: app, port: 80}]
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: office, namespace: team}
spec:
  allowSourceRanges: [203.0.113.0/26]
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: generous, namespace: team}
spec:
  limits: {fleetWide: true, rates: [{requests: 100, burst: 100}]}
---
# A new proxy has no counter of its own, so it denies its first request only if it finds the counter in the store.
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: once-a-day, namespace: team}
spec:
  limits: {fleetWide: true, byHeader: X-API-Key, rates: [{requests: 1, periodSeconds: 86400}]}
---
# The fleet requires the example firewall for this host, which has the default certificate.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: protected, namespace: team}
spec:
  ingressClassName: scalws
  rules:
  - host: protected.test
    http:
      paths:
      - {path: /, pathType: Prefix, backend: &app {service: {name: app, port: {number: 80}}}}
      - {path: /public, pathType: Prefix, backend: *app}
---
# A path on the host of another namespace, without globalAuth.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: downloads
  namespace: team
  annotations:
    nginx.ingress.kubernetes.io/enable-global-auth: "false"
spec:
  ingressClassName: scalws
  rules:
  - host: docs.example.com
    http:
      paths:
      - {path: /downloads, pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}
---
# Common annotations. The mirror gives the proxies a pool for subrequests over HTTPS.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: annotated
  namespace: team
  annotations:
    nginx.ingress.kubernetes.io/auth-url: http://login.platform.svc.cluster.local/auth
    nginx.ingress.kubernetes.io/auth-cache-key: $http_cookie
    nginx.ingress.kubernetes.io/enable-cors: "true"
    nginx.ingress.kubernetes.io/cors-allow-origin: https://shop.example.com
    nginx.ingress.kubernetes.io/affinity: cookie
    nginx.ingress.kubernetes.io/limit-rps: "100"
    nginx.ingress.kubernetes.io/server-alias: alias.test
    nginx.ingress.kubernetes.io/mirror-target: https://scalws-default.scalws-system.svc.cluster.local/public
    nginx.ingress.kubernetes.io/proxy-ssl-verify: "off"
spec:
  ingressClassName: scalws
  rules:
  - host: annotated.test
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}
---
# A protected route on the Gateway with its own proxies, which the test creates.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: staff, namespace: shop}
spec:
  parentRefs: [{name: secure}]
  hostnames: [gateway.test]
  rules:
  - matches: [{path: {value: /staff}}]
    filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: staff}}]
    backendRefs: [{name: web, port: 80}]
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: staff, namespace: shop}
spec:
  basicAuth: {secretName: staff}
---
# The user `alice` with the password `secret`.
apiVersion: v1
kind: Secret
metadata: {name: staff, namespace: shop}
stringData:
  auth: "alice:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="
