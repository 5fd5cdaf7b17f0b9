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
  extraPorts: [{port: 8080, containerPort: 18080, protocol: HTTP}, {port: 9443, protocol: HTTPS}]
  gatewayClass: {name: public, create: true}
  ingress:
    publicPorts: {https: 30443}
    defaults: {proxyBodySize: 67108864, sslRedirect: false}
    forwarded: {trustedProxies: [10.0.0.0/24]}
    tenancy: {crossNamespacePaths: true}
  autoscaling: {enabled: true}
  service: {annotations: {example.com/scheme: internal}}
  tolerations: [{key: dedicated, operator: Exists}]
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}, without: [ScalwsProxyErrors]}
grafanaDashboard: {enabled: true, namespace: monitoring}
