# Every option enabled, with custom names.
image: {registry: registry.example.com/scalws, tag: "0.1.0", pullSecrets: [{name: pull}]}
controller:
  watchNamespaces: [shop, blog]
  statusPage: true
  traces: {endpoint: "http://collector.monitoring:4317", sampleRatio: 0.5}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{key: dedicated, operator: Exists}]
  extraArgs: [--gateway-api=true]
fleet:
  name: edge
  ports: {http: 8080, https: 8443}
  extraPorts:
  - {port: 8080, containerPort: 18080, protocol: HTTP}
  - {port: 9443, protocol: HTTPS}
  - {port: 853, protocol: TLS}
  - {port: 53, protocol: TCP}
  - {port: 53, protocol: UDP}
  gatewayClass: {name: public, create: true}
  ingress:
    publicPorts: {https: 30443}
    defaults: {proxyBodySize: 67108864, sslRedirect: false}
    forwarded: {trustedProxies: [10.0.0.0/24]}
    tenancy: {crossNamespacePaths: true}
  autoscaling: {enabled: true}
  service: {annotations: {example.com/scheme: internal}}
  volumeSize: 1024Mi
  tolerations: [{key: dedicated, operator: Exists, effect: ""}]
gatewayFleets:
  enabled: true
  className: dedicated
  namespaces: [shop, blog]
  service: {loadBalancerClass: example.com/balancer, annotations: {example.com/scheme: internal}}
  limits: {gateways: 50, serviceTypes: [ClusterIP], addresses: [198.51.100.0/24], labels: [team, example.com/*], annotations: [note]}
  ingress: {forwarded: {trustedProxies: [10.0.0.0/24]}}
acme:
  directory: https://ca.example.com/directory
  contact: admin@example.com
  acceptTerms: true
  caBundle: |
    -----BEGIN CERTIFICATE-----
    ZXhhbXBsZQ==
    -----END CERTIFICATE-----
  externalAccount: {keyId: kid-1, secretName: eab, secretKey: hmac}
  domains: {shop: [shop.example.com, "*.example.org"], blog: [blog.example.com]}
  ordersPerHour: 10
  namespace: certificates
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}, without: [ScalwsProxyErrors]}
grafanaDashboard: {enabled: true, namespace: monitoring}
