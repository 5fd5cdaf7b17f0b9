# examples/ has values for AWS, GKE, AKS, bare metal and OpenShift.

# Replaces the release name in the names of objects and classes. Set it in a subchart.
fullnameOverride: ""
# Labels for the chart's objects and all pods.
commonLabels: {}

# Settings for both images. See also controller.image and fleet.image.
image:
  registry: localhost
  # -- Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

controller:
  # If false, this release installs only a fleet, which the controllers of another release serve.
  enabled: true
  # The name and namespace of that other release.
  release: {name: scalws, namespace: scalws-system}
  # Tells installations in one cluster apart; at most one may leave it empty. It becomes a suffix of the controller names in the classes.
  # A release without controllers needs the name of those that serve it (docs/guides/fleets.md#two-installations).
  name: ""
  # One replica is the leader. The others are warm standbys.
  replicas: 3
  # `repository` replaces REGISTRY/scalws-controller, and `tag` replaces image.tag. `digest` has the form sha256:HEX.
  image: {repository: "", tag: "", digest: ""}
  # Per replica. The memory request covers 10,000 routes, and the limit 50,000 (docs/performance.md#sizing).
  resources:
    requests: {cpu: 100m, memory: 160Mi}
    limits: {memory: 1Gi}
  # Leader election timing, as in client-go. Followers also probe the leader: they replace it at once if it has exited, and
  # after 1.5 times retryPeriod (at least 3s) if it neither responds nor renews (docs/guides/replicas.md#failover).
  lease: {duration: 15s, renewDeadline: 10s, retryPeriod: 2s}
  # Validity of a generated CA, which is rotated after half of it, and of agent certificates.
  caLifetime: 8760h
  certificateLifetime: 24h
  # Namespaces to watch in addition to the release namespace; include those of other fleets. Empty means all namespaces.
  # They must exist, and the controllers get no access to other namespaces.
  watchNamespaces: []
  # Label selectors, such as `scalws.io/use=true`. Other Secrets and ConfigMaps count as missing. RBAC cannot enforce this.
  secretSelector: ""
  configMapSelector: ""
  # The two inputs. One that is switched off gets no watches, RBAC rules or class.
  ingress: true
  # The chart never installs the Gateway API CRDs. The controllers pick them up when they appear.
  gatewayAPI: true
  # Serve a read-only status page, reachable by forwarding port 9446 of a controller (docs/guides/monitoring.md).
  statusPage: false
  # Events per second. Status writes start at this rate and rise to 20 times as much. Serving waits for neither.
  statusWritesPerSecond: 50
  # error, warn, info or debug, or a filter such as `info,controller=debug`. Empty means info.
  logLevel: ""
  # Annotations of the Deployment.
  annotations: {}
  # By default, a new replica is ready before an old one terminates.
  updateStrategy: {}
  # Takes minAvailable or maxUnavailable, which defaults to 1, and unhealthyPodEvictionPolicy.
  podDisruptionBudget: {enabled: true}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Without any, the scheduler spreads the pods of each revision over nodes and zones, even if nodes have no zone label.
  # A constraint without a labelSelector selects these pods.
  topologySpreadConstraints: []
  priorityClassName: ""
  dnsPolicy: ""
  dnsConfig: {}
  # These satisfy the restricted Pod Security Standard. The images run as user 65532 unless the platform assigns another.
  podSecurityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containerSecurityContext:
    allowPrivilegeEscalation: false
    capabilities: {drop: [ALL]}
    readOnlyRootFilesystem: true
  # A replica is ready to take over once it has listed every kind.
  readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 5}
  livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6}
  startupProbe: {}
  # Additions to the controller container (docs/reference/cli.md) and to the pod.
  extraArgs: []
  extraEnv: []
  extraVolumeMounts: []
  extraVolumes: []
  extraContainers: []
  extraInitContainers: []

# The fleet that this chart installs: a ProxyFleet, its workload, its IngressClass and its GatewayClass.
fleet:
  name: default
  # Deployment or DaemonSet.
  kind: Deployment
  # Ignored for a DaemonSet.
  replicas: 2
  # Like controller.image, for scalws-proxy.
  image: {repository: "", tag: "", digest: ""}
  # Container ports of the proxies. A change refuses connections until the Service has followed, or with hostPort until the pod is replaced.
  ports: {http: 80, https: 443}
  # Use the node's network. Ports below 1024 then need a privilege, and ports 9446 and 9447 are open on the node (examples/bare-metal.yaml).
  hostNetwork: false
  # Forward these ports of the node to `ports`, which needs no privilege. It does not cover extraPorts.
  hostPort:
    enabled: false
    ports: {http: 80, https: 443}
  # More ports for the listeners of Gateways, such as {port: 8443, protocol: HTTPS}. The protocols are HTTP, HTTPS, TLS, TCP and UDP.
  # `port` is that of the Service and the listener; `containerPort` defaults to it, and `nodePort` is optional. Adding or removing one restarts no pod.
  extraPorts: []
  gatewayClass:
    # -- Defaults to the name of the release.
    name: ""
    # true, false, or auto: only if the cluster has the Gateway API CRDs. `helm template` cannot detect them, so it needs true.
    create: auto
  ingressClass:
    # -- Defaults to the name of the release.
    name: ""
    # Make this the default IngressClass.
    default: false
  # Settings for all Ingresses and routes: spec.settings of the ProxyFleet (docs/reference/proxy-fleet.md). `scalwsctl migrate --print-values` generates
  # them from the ingress-nginx ConfigMap. publicPorts defaults to the ports of the Service or, if that is a ClusterIP, to those on the node.
  settings: {}
  # The Service that exposes the proxies.
  service:
    type: LoadBalancer
    # Local preserves the client IP address.
    externalTrafficPolicy: Local
    annotations: {}
    labels: {}
    ports: {http: 80, https: 443}
    # Set https to http if the load balancer terminates TLS.
    targetPorts: {http: http, https: https}
    # Such as {http: 30080, https: 30443}.
    nodePorts: {}
    externalIPs: []
    ipFamilyPolicy: ""
    ipFamilies: []
    loadBalancerClass: ""
    loadBalancerIP: ""
    loadBalancerSourceRanges: []
    # A second Service, NAME-internal, for the same proxies and routes. It takes the keys above, and inherits the type, traffic policy,
    # IP families, ports and target ports. Its address is not published in any status.
    internal:
      enabled: false
      annotations: {}
  # IP addresses or DNS names to publish in Ingress and Gateway status instead of those of the Service.
  addresses: []
  # A terminating proxy fails its health checks but keeps serving for delaySeconds, so that load balancers can react, and then drains for up to timeoutSeconds.
  drain: {delaySeconds: 10, timeoutSeconds: 30}
  # Size of the tmpfs for configuration and keys. It counts as pod memory: about 1.4 KiB per route, twice that during compaction.
  volumeSize: 256Mi
  # Node disk space per proxy for request bodies that are being buffered. One namespace can use up to 9/16 of it (docs/reference/http.md).
  requestBufferMiB: 4096
  # Forward to the cluster IPs of Services while a proxy has no controller (docs/guides/controller-outage.md). Disable this if proxy
  # pods cannot reach cluster IPs.
  serviceFallback: true
  # Valkey or Redis for RoutePolicies with limits.fleetWide (docs/guides/rate-limits.md). The proxies of Gateways do not get it.
  rateLimitStore:
    # rediss://[USER@]HOST[:PORT][/DATABASE], or redis:// without TLS. If it is empty, each proxy counts alone.
    url: ""
    # Secrets in the release namespace. Without `ca`, the system's roots are trusted.
    password: {secretName: "", key: password}
    ca: {secretName: "", key: ca.crt}
    # How long a request waits for the store.
    timeoutMilliseconds: 5
  # The memory requests cover 10,000 routes, and the limits 50,000 (docs/performance.md#sizing). Traffic may use about 60 % of the
  # limit of scalwsd (docs/reference/overload.md). The limit of the agent includes volumeSize.
  resources:
    scalwsd:
      requests: {cpu: 250m, memory: 128Mi}
      limits: {memory: 1Gi}
    agent:
      requests: {cpu: 50m, memory: 64Mi}
      limits: {memory: 512Mi}
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # 0 omits a target.
    targetCPUUtilizationPercentage: 70
    targetMemoryUtilizationPercentage: 0
    # More entries of spec.metrics, and spec.behavior, of the HorizontalPodAutoscaler.
    metrics: []
    behavior: {}
  rollout:
    # Immediate, or Canary to try each change to settings on a few proxies first and roll it back if their clients fail.
    strategy: Immediate
  # With Canary, a change to settings skips its trial if this gets a new value in the same upgrade, or is "always".
  promote: ""
  # Annotations of the workload.
  annotations: {}
  # By default, a new proxy is ready before an old one terminates. With a DaemonSet or the node's ports, the old one terminates first.
  updateStrategy: {}
  minReadySeconds: 0
  # The remaining values are like those of `controller`. Those of a container apply to scalwsd; logLevel and containerSecurityContext
  # apply to the agent too.
  podDisruptionBudget: {enabled: true}
  logLevel: ""
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  # With hostNetwork, this defaults to ClusterFirstWithHostNet.
  dnsPolicy: ""
  dnsConfig: {}
  # Without hostNetwork, `sysctls` defaults to net.ipv4.ip_unprivileged_port_start=0. Keep that entry if you set it.
  podSecurityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containerSecurityContext:
    allowPrivilegeEscalation: false
    capabilities: {drop: [ALL]}
    readOnlyRootFilesystem: true
  # Ready once the proxy has its first configuration and endpoints, and listens. Lagging or losing the agent or the controller never makes it unready.
  # On a busy node, the kubelet itself can take more than the default timeout of a second.
  # Kubernetes marks a terminating pod as not ready by itself. With /readyz, kube-proxy would also drop the traffic that still reaches its node.
  readinessProbe: {httpGet: {path: /servingz, port: 9447}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 2}
  # The supervisor restarts a hung worker itself, so this covers the supervisor. A hung process cannot drain, hence the short grace period.
  livenessProbe:
    httpGet: {path: /healthz, port: 9447}
    initialDelaySeconds: 4
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 4
    terminationGracePeriodSeconds: 1
  startupProbe: {}
  extraArgs: []
  extraEnv: []
  extraVolumeMounts: []
  extraVolumes: []
  extraContainers: []
  extraInitContainers: []
  agent:
    # A pod is unready while any container is down, so the agent restarts itself and this is the last resort.
    livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6, terminationGracePeriodSeconds: 1}
    extraArgs: []
    extraEnv: []
    extraVolumeMounts: []

# A second GatewayClass, whose Gateways each get their own proxies and address (docs/guides/gateway-fleets.md).
# Their pods use the values of `fleet`, except hostNetwork and hostPort.
gatewayFleets:
  # Lets the controllers create workloads, within the bounds of an admission policy. Requires the Gateway API CRDs.
  enabled: false
  # -- Defaults to RELEASE-per-gateway.
  className: ""
  # The namespaces in which the controllers may create workloads. They must exist. Empty means all watched namespaces.
  namespaces: []
  # Proxies per Gateway, unless autoscaling is enabled. With null, a Deployment starts with one and others may change that.
  replicas: 2
  # Like fleet.autoscaling, which is not inherited. A Gateway whose parameters set `replicas` gets that number and no autoscaler.
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 70
    targetMemoryUtilizationPercentage: 0
    metrics: []
    behavior: {}
  # Replaces pod values of `fleet` key by key, without merging. For example, `extraVolumes: []` removes the volumes.
  pod: {}
  # Like those of `fleet`, which are not inherited. Each Gateway always has a budget.
  updateStrategy: {}
  podDisruptionBudget: {}
  # The Service of each Gateway. It also takes labels, loadBalancerClass, loadBalancerSourceRanges, ipFamilyPolicy and ipFamilies.
  service:
    type: LoadBalancer
    externalTrafficPolicy: Local
    annotations: {}
    # A second Service for each Gateway, like fleet.service.internal. It takes the keys of the first, and nothing from the Gateway but its ports.
    internal:
      enabled: false
      annotations: {}
  # What the owner of a Gateway may ask for. `gateways` and `gatewaysPerNamespace` limit the number of Gateways.
  limits:
    gatewaysPerNamespace: 100
    replicas: 10
    # Service types besides service.type.
    serviceTypes: []
    # Networks in CIDR notation for spec.addresses.
    addresses: []
    # Keys for spec.infrastructure; a trailing * matches any suffix. They can select network policies and cloud identities.
    labels: []
    annotations: []
  # Proxy settings in the format of fleet.settings, which these proxies do not inherit.
  settings: {}

# Automatic certificates for hosts without a usable Secret, in every fleet (docs/guides/certificates-acme.md). A fleet opts out with
# fleet.settings.tls.acme or gatewayFleets.settings.tls.acme set to false.
acme:
  # The directory URL of the CA, such as https://acme-v02.api.letsencrypt.org/directory. Empty disables ACME.
  directory: ""
  # An email address for the account. Some CAs require one.
  contact: ""
  # Accept the CA's terms of service. Required with `directory`.
  acceptTerms: false
  # PEM certificates to trust for the connection to a private CA, instead of the system's roots: --set-file acme.caBundle=ca.pem
  caBundle: ""
  # External account binding. The base64url HMAC key is in an existing Secret in the release namespace, and is read at startup.
  externalAccount: {keyId: "", secretName: "", secretKey: secret}
  # The domain suffixes that each namespace may order. Without entries, every namespace may order; with any, an unlisted one may not.
  # There is no default, because Helm can drop `shop: null` when it merges maps, and that would allow everything.
  # domains:
  #   shop: [shop.example.com, example.org]
  #   platform: ["*"]
  # New orders per namespace. Renewals do not count.
  ordersPerHour: 50
  # -- Defaults to RELEASE-NAMESPACE-acme. It holds the keys of all accounts and certificates, and must hold nothing else.
  namespace: ""
  # Create that namespace. `helm uninstall` keeps it.
  createNamespace: true

# The validating webhook, which refuses invalid Ingresses and fleets at `kubectl apply` (docs/guides/webhook.md).
webhook:
  enabled: true
  # The container port. A firewall between the API server and the nodes must allow it.
  port: 8443
  # If no controller responds in this time, the object is admitted unchecked.
  timeoutSeconds: 3
  # NetworkPolicy peers that may connect, such as the ipBlock of the API server. Empty means any.
  from: []

# Lets users with the role `edit` in a namespace run scalwsctl for it (docs/guides/application-teams.md). The API server connects to
# port 9447 of the controllers, so a firewall between it and the nodes must allow that.
tenantAPI:
  enabled: true
  # The groups that may reach it through the API server.
  groups: ["system:authenticated"]
  # NetworkPolicy peers that may connect, such as the ipBlock of the API server. Empty means any.
  from: []

# Extends the roles `view`, `edit` and `admin` to routes, policies and ReferenceGrants. This covers the routes of other controllers too.
userRoles:
  enabled: true

# OpenTelemetry tracing, as the OTEL_* variables of controllers and proxies (docs/guides/tracing.md). Proxies trace the routes that
# fleet.settings.tracing.enabled or an annotation selects. With `headers` or `clientCertificate`, the proxies of Gateways get none of this.
tracing:
  # The collector, such as https://otel-collector.monitoring:4318. Empty disables tracing.
  endpoint: ""
  # http/protobuf (usually port 4318) or grpc (4317).
  protocol: http/protobuf
  # A value of OTEL_TRACES_SAMPLER, and the ratio for the traceidratio samplers.
  sampler: parentbased_traceidratio
  sampleRatio: 0.1
  # -- The service.name of the proxies. Defaults to scalws-proxy.
  serviceName: ""
  resourceAttributes: {}
  # The following objects must be in the namespace of each pod. CA certificates to trust instead of the system's roots:
  ca: {secretName: "", configMapName: "", key: ca.crt}
  # A Secret of type kubernetes.io/tls, for mutual TLS.
  clientCertificate: {secretName: ""}
  # A Secret with request headers as NAME=VALUE,NAME=VALUE. It is read at startup.
  headers: {secretName: "", key: headers}

# NetworkPolicies for controllers and proxies. Disable them if the network plugin does not support them.
networkPolicies:
  enabled: true
  # The peers (NetworkPolicyPeer) that may reach the proxies' listeners, all metrics ports, and the controllers' ports for agents.
  # Empty means any. Proxies with hostNetwork connect from the addresses of their nodes.
  clientsFrom: []
  # Metrics name the routes of all namespaces. Set this to the namespace of your Prometheus.
  metricsFrom:
  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  agentsFrom: []

# ServiceMonitor and PodMonitor. Requires the Prometheus Operator CRDs.
serviceMonitor:
  enabled: false
  # Keep it below 30s, or ScalwsProxyStuck can fire on the last sample of a deleted controller pod.
  interval: 15s
  scrapeTimeout: ""
  labels: {}
  # For every monitor, after the chart's own relabelings.
  relabelings: []
  metricRelabelings: []
  # Namespaces whose Gateways with their own proxies may export the series of routes in other namespaces.
  trustedNamespaces: []

# The alerts in monitoring/alerts.yaml, for the Prometheus Operator (docs/guides/monitoring.md).
prometheusRule:
  enabled: false
  labels: {}
  # Names of alerts to omit.
  excludedAlerts: []
  # Precedes docs/reference/alerts.md in each runbook_url: the address of a copy of this repository, with a final slash.
  runbookPrefix: ""

# The dashboards in monitoring/ as a ConfigMap for the Grafana sidecar.
grafanaDashboard:
  enabled: false
  # -- Defaults to the release namespace.
  namespace: ""
  labels: {grafana_dashboard: "1"}
