# Every option enabled, with custom names. The additions to the pods rely on the API server's defaults, which the admission policy must predict.
commonLabels: {example.com/owner: platform}
image: {registry: registry.example.com/scalws, tag: "0.1.0", pullSecrets: [{name: pull}]}
controller:
  watchNamespaces: [shop, blog]
  statusPage: true
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{key: dedicated, operator: Exists}]
  extraArgs: [--gateway-api=true]
  image: {repository: "mirror.example.com:5000/controller", digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
  secretSelector: scalws.io/use=true
  configMapSelector: tier in (edge)
  logLevel: info,controller=debug
  annotations: {example.com/note: workload}
  podAnnotations: {example.com/note: pod}
  podLabels: {tier: control}
  priorityClassName: system-cluster-critical
  podSecurityContext: {runAsUser: 1000}
  updateStrategy: {type: Recreate}
  podDisruptionBudget: {minAvailable: 2}
  extraEnv: [{name: HTTPS_PROXY, value: "http://proxy.example.com:3128"}]
  extraVolumes: [{name: scratch, emptyDir: {}}]
  extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
  extraContainers: [{name: shipper, image: "shipper:1"}]
fleet:
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway}
  - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}
  name: edge
  ports: {http: 8080, https: 8443}
  extraPorts:
  - {port: 8080, containerPort: 18080, protocol: HTTP}
  - {port: 9443, protocol: HTTPS, nodePort: 30943}
  - {port: 853, protocol: TLS}
  - {port: 53, protocol: TCP}
  - {port: 53, protocol: UDP}
  gatewayClass: {name: public, create: true}
  settings:
    publicPorts: {https: 30443}
    ingress: {defaults: {proxyBodySizeBytes: 67108864, sslRedirect: false}}
    forwarded: {trustedProxies: [10.0.0.0/24]}
    tenancy: {crossNamespacePaths: true}
  autoscaling:
    enabled: true
    targetMemoryUtilizationPercentage: 80
    metrics: [{type: Pods, pods: {metric: {name: requests}, target: {type: AverageValue, averageValue: 1k}}}]
    behavior: {scaleDown: {stabilizationWindowSeconds: 600}}
  service:
    annotations: {example.com/scheme: public}
    labels: {exposure: public}
    targetPorts: {https: http}
    nodePorts: {http: 30080}
    ipFamilyPolicy: PreferDualStack
    ipFamilies: [IPv4]
    loadBalancerClass: example.com/balancer
    loadBalancerIP: 198.51.100.1
    loadBalancerSourceRanges: [192.0.2.0/24]
    internal: {enabled: true, annotations: {example.com/scheme: internal}, ports: {http: 81}, loadBalancerSourceRanges: [10.0.0.0/8]}
  rateLimitStore: {url: "rediss://proxy@valkey.example.com:6380/1", password: {secretName: store}, ca: {secretName: store-tls}}
  minReadySeconds: 5
  podDisruptionBudget: {maxUnavailable: 25%, unhealthyPodEvictionPolicy: AlwaysAllow}
  logLevel: warn
  podAnnotations: {example.com/scrape: "true"}
  podLabels: {tier: edge}
  priorityClassName: edge
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: edge, operator: Exists, values: []}]}}]
  dnsConfig: {options: [{name: ndots, value: "2"}]}
  startupProbe: {httpGet: {port: 9447}, initialDelaySeconds: 0}
  extraArgs: [--route-metrics-limit=1000]
  extraEnv:
  - {name: EMPTY, value: ""}
  - {name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
  - {name: KEY, valueFrom: {secretKeyRef: {name: settings, key: key, optional: false}}}
  extraVolumes:
  - {name: roots, configMap: {name: roots}}
  - {name: settings, secret: {secretName: settings}}
  - {name: labels, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}
  - {name: scratch, emptyDir: {}}
  extraVolumeMounts: [{name: roots, mountPath: /etc/ssl/certs, readOnly: false}]
  extraContainers: [{name: shipper, image: "registry.example.com:5000/shipper", ports: [{containerPort: 2020}], readinessProbe: {grpc: {port: 2020}}}]
  extraInitContainers:
  - {name: prepare, image: "prepare:1", resources: {requests: {cpu: 0.5, memory: 1024Mi}, limits: {cpu: 1}}}
  - {name: wait, image: "wait:latest"}
  agent:
    livenessProbe: {failureThreshold: 12}
    extraEnv: [{name: SCALWS_HANG_TIMEOUT_SECONDS, value: "20"}]
  volumeSize: 1024Mi
  tolerations: [{key: dedicated, operator: Exists, effect: ""}]
gatewayFleets:
  enabled: true
  className: dedicated
  namespaces: [shop, blog]
  pod: {priorityClassName: system-cluster-critical, nodeSelector: {node-role.kubernetes.io/tenant: ""}}
  updateStrategy: {rollingUpdate: {maxSurge: 2}}
  podDisruptionBudget: {minAvailable: 1}
  autoscaling:
    enabled: true
    maxReplicas: 6
    metrics: [{type: Pods, pods: {metric: {name: requests}, target: {type: AverageValue, averageValue: 1000}}}]
    behavior: {scaleDown: {stabilizationWindowSeconds: 600}}
  service:
    loadBalancerClass: example.com/balancer
    annotations: {example.com/scheme: internal}
    labels: {exposure: internal}
    loadBalancerSourceRanges: [10.0.0.0/8]
    ipFamilyPolicy: PreferDualStack
    internal:
      enabled: true
      loadBalancerClass: example.com/private
      annotations: {example.com/network: private, note: private}
      labels: {pool: private}
      loadBalancerSourceRanges: [10.1.0.0/16]
  limits: {gateways: 50, serviceTypes: [ClusterIP], addresses: [198.51.100.0/24], labels: [team, example.com/*], annotations: [note]}
  settings: {forwarded: {trustedProxies: [10.0.0.0/24]}}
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
tracing:
  endpoint: https://collector.monitoring:4317
  protocol: grpc
  sampleRatio: 0.5
  serviceName: edge
  resourceAttributes: {deployment.environment.name: "east, west"}
  ca: {configMapName: collector-ca}
networkPolicies:
  clientsFrom: [{ipBlock: {cidr: 192.0.2.0/24}}]
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: prometheus}}}]
  agentsFrom: [{namespaceSelector: {}, podSelector: {matchLabels: {app.kubernetes.io/name: scalws}}}]
serviceMonitor:
  enabled: true
  labels: {release: prometheus}
  scrapeTimeout: 5s
  relabelings: [{action: replace, targetLabel: cluster, replacement: east}]
  metricRelabelings: [{action: drop, sourceLabels: [__name__], regex: process_.*}]
prometheusRule: {enabled: true, labels: {release: prometheus}, excludedAlerts: [ScalwsProxyErrors]}
grafanaDashboard: {enabled: true, namespace: monitoring}
