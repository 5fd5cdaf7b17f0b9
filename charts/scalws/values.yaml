# examples/ has values for AWS, GKE, AKS, bare metal and OpenShift.
# The comment above a key is its description in README.md, which `cargo xtask docs` generates.

# Replaces the release name in the names of objects and classes. Set it in a subchart.
fullnameOverride: ""
# Labels for the chart's objects and all pods.
commonLabels: {}

# Settings for both images. See also controller.image and fleet.image.
image:
  # The registry and path prefix of the images. In a released chart, the default is the registry of the release.
  registry: localhost
  # The tag of the images. Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

controller:
  # If false, this release installs only a fleet, which the controllers of another release serve.
  enabled: true
  # The release that has the controllers, if controller.enabled is false.
  release: {name: scalws, namespace: scalws-system}
  # Tells installations in one cluster apart; at most one may leave it empty. It becomes a suffix of the controller names in the classes.
  # A release without controllers needs the name of those that serve it (docs/guides/fleets.md#two-installations).
  name: ""
  # The number of controllers. One replica is the leader. The others are warm standbys.
  replicas: 3
  # `repository` replaces REGISTRY/scalws-controller, and `tag` replaces image.tag. `digest` has the form sha256:HEX.
  image: {repository: "", tag: "", digest: ""}
  # The resources of each replica. The memory request covers 10,000 routes, and the limit 50,000 (docs/guides/sizing.md).
  resources:
    requests: {cpu: 100m, memory: 160Mi}
    limits: {memory: 1Gi}
  # Leader election timing, as in client-go. Followers also probe the leader: they replace it at once if it has exited, and
  # after 1.5 times retryPeriod (at least 3s) if it neither responds nor renews (docs/reference/failures.md).
  lease: {duration: 15s, renewDeadline: 10s, retryPeriod: 2s}
  # The validity of a generated CA, which is rotated after half of that time. At least eight times certificateLifetime.
  caLifetime: 8760h
  certificateLifetime: 24h
  # Namespaces to watch in addition to the release namespace; include those of other fleets. Empty means all namespaces.
  # They must exist, and the controllers get no access to other namespaces.
  watchNamespaces: []
  # A label selector for Secrets, such as `scalws.io/use=true`. Other Secrets count as missing. RBAC cannot enforce this.
  secretSelector: ""
  # Like secretSelector, for ConfigMaps.
  configMapSelector: ""
  # Serve Ingresses. If false, there are no watches, RBAC rules or class for them.
  ingress: true
  # Like `ingress`, for the Gateway API. The chart never installs its CRDs. The controllers pick them up when they appear.
  gatewayAPI: true
  # Serve a read-only status page, reachable by forwarding port 9446 of a controller (docs/guides/monitoring.md).
  statusPage: false
  # The number of Events that are written per second. Status writes start at this rate and rise to 20 times as much.
  # Objects are served without waiting for these writes.
  statusWritesPerSecond: 50
  # The log level: error, warn, info or debug, or a filter such as `info,controller=debug`. Empty means info.
  logLevel: ""
  # Annotations of the Deployment.
  annotations: {}
  # The update strategy of the Deployment. By default, a new replica is ready before an old one terminates.
  updateStrategy: {}
  # The PodDisruptionBudget. It takes minAvailable or maxUnavailable, which defaults to 1, and unhealthyPodEvictionPolicy.
  podDisruptionBudget: {enabled: true}
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of the pods, other than those that the chart sets.
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Without constraints, the scheduler spreads the pods of each revision over nodes and zones, even if nodes have no zone label.
  # A constraint without a labelSelector selects these pods.
  topologySpreadConstraints: []
  priorityClassName: ""
  dnsPolicy: ""
  dnsConfig: {}
  # The security context of the pods. With that of the containers, it satisfies the restricted Pod Security Standard.
  # The images run as user 65532 unless the platform assigns another.
  podSecurityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containerSecurityContext:
    allowPrivilegeEscalation: false
    capabilities: {drop: [ALL]}
    readOnlyRootFilesystem: true
  # The readiness probe. A replica is ready to take over once it has listed every kind.
  readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 5}
  livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6}
  startupProbe: {}
  # Additional arguments of the controller (docs/reference/cli.md).
  extraArgs: []
  extraEnv: []
  extraVolumeMounts: []
  extraVolumes: []
  extraContainers: []
  # Additional init containers.
  extraInitContainers: []

# The fleet that this chart installs: a ProxyFleet, its workload, its IngressClass and its GatewayClass.
fleet:
  name: default
  # The kind of the workload: Deployment or DaemonSet.
  kind: Deployment
  # The number of proxies. Ignored for a DaemonSet.
  replicas: 2
  # Like controller.image, for scalws-proxy.
  image: {repository: "", tag: "", digest: ""}
  # Container ports of the proxies. A change refuses connections until the Service has followed, or with hostPort until the pod is replaced.
  ports: {http: 80, https: 443}
  # Use the node's network. Ports below 1024 then need a privilege, and ports 9446 and 9447 are open on the node (examples/bare-metal.yaml).
  hostNetwork: false
  # Forward ports of the node to fleet.ports, which needs no privilege. It does not cover extraPorts.
  hostPort:
    # Use hostPort.
    enabled: false
    # The ports of the node.
    ports: {http: 80, https: 443}
  # More ports for the listeners of Gateways, such as {port: 8443, protocol: HTTPS}. The protocols are HTTP, HTTPS, TLS, TCP and UDP.
  # `port` is that of the Service and the listener; `containerPort` defaults to it, and `nodePort` is optional. Adding or removing one restarts no pod.
  extraPorts: []
  gatewayClass:
    # The name of the class. Defaults to the name of the release.
    name: ""
    # Whether to create the class: true, false or auto. auto creates it only if the cluster has the Gateway API CRDs.
    # `helm template` cannot detect the CRDs, so it needs true.
    create: auto
  ingressClass:
    # The name of the class. Defaults to the name of the release.
    name: ""
    # Make this the default IngressClass.
    default: false
  # Settings for all Ingresses and routes: spec.settings of the ProxyFleet (docs/reference/proxy-fleet.md). `scalwsctl migrate --print-values` generates
  # them from the ingress-nginx ConfigMap. publicPorts defaults to the ports of the Service or, if that is a ClusterIP, to those on the node.
  settings: {}
  # The Service that exposes the proxies.
  service:
    # LoadBalancer, NodePort or ClusterIP.
    type: LoadBalancer
    # Local or Cluster. With Cluster, a node replaces the client's address (docs/guides/client-address.md).
    externalTrafficPolicy: Local
    # Annotations of the Service, which configure the load balancer.
    annotations: {}
    labels: {}
    ports: {http: 80, https: 443}
    # The container ports that the Service sends to. Set https to http if an HTTP load balancer terminates TLS; for a layer 4 one,
    # use fleet.settings.tls.offloadedPorts.
    targetPorts: {http: http, https: https}
    # Whether the Service gets UDP ports with fleet.settings.tls.http3. Disable this if its load balancer cannot mix TCP and UDP (docs/guides/http3.md).
    http3: true
    # Fixed node ports, such as {http: 30080, https: 30443}.
    nodePorts: {}
    externalIPs: []
    ipFamilyPolicy: ""
    ipFamilies: []
    loadBalancerClass: ""
    loadBalancerIP: ""
    loadBalancerSourceRanges: []
    # A second Service, NAME-internal, for the same proxies and routes. It takes the keys of fleet.service, and inherits the type, traffic policy,
    # IP families, ports, target ports and http3. Its address is not published in any status.
    internal:
      # Create the second Service.
      enabled: false
      # Annotations of the second Service.
      annotations: {}
  # IP addresses or DNS names to publish in Ingress and Gateway status instead of those of the Service.
  addresses: []
  # A terminating proxy fails its health checks but keeps serving for delaySeconds, so that load balancers can react, and then drains for up to timeoutSeconds.
  drain: {delaySeconds: 10, timeoutSeconds: 30}
  # Size of the tmpfs for configuration and keys. It counts as pod memory: about 1.4 KiB per route, twice that during compaction.
  volumeSize: 256Mi
  # Node disk space per proxy for request bodies that are being buffered. One namespace can use up to 9/16 of it (docs/reference/http.md).
  # scalwsd requests this plus 128 MiB as ephemeral-storage, unless fleet.resources.scalwsd names that resource.
  requestBufferMiB: 4096
  # Forward to the cluster IPs of Services while a proxy has no controller (docs/guides/controller-outage.md). Disable this if proxy
  # pods cannot reach cluster IPs.
  serviceFallback: true
  # Valkey or Redis for RoutePolicies with limits.fleetWide (docs/guides/rate-limits.md). The proxies of Gateways do not get it.
  rateLimitStore:
    # `rediss://[USER@]HOST[:PORT][/DATABASE]`, or `redis://` without TLS. If the URL is empty, each proxy counts alone.
    url: ""
    # A Secret in the release namespace with the password.
    password: {secretName: "", key: password}
    # A Secret in the release namespace with the CA certificates. Without it, the system's roots are trusted.
    ca: {secretName: "", key: ca.crt}
    # How long a request waits for the store.
    timeoutMilliseconds: 5
  # The memory requests cover 10,000 routes, and the limits 50,000 (docs/guides/sizing.md). Traffic may use about 60 % of the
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
    targetCPUUtilizationPercentage: 70
    targetMemoryUtilizationPercentage: 0
    metrics: []
    behavior: {}
  rollout:
    # Immediate, or Canary to try each change to settings on a few proxies first and roll it back if their clients fail.
    strategy: Immediate
  # With Canary, a change to settings skips its trial if `promote` gets a new value in the same upgrade, or is "always".
  promote: ""
  # Annotations of the workload.
  annotations: {}
  # The update strategy of the workload. By default, a new proxy is ready before an old one terminates.
  # With a DaemonSet or the node's ports, the old one terminates first.
  updateStrategy: {}
  minReadySeconds: 0
  # Like controller.podDisruptionBudget.
  podDisruptionBudget: {enabled: true}
  # Like controller.logLevel, for scalwsd and the agent.
  logLevel: ""
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of the pods, other than those that the chart sets.
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Like controller.topologySpreadConstraints.
  topologySpreadConstraints: []
  priorityClassName: ""
  # The DNS policy of the pods. With hostNetwork, it defaults to ClusterFirstWithHostNet.
  dnsPolicy: ""
  dnsConfig: {}
  # The security context of the pods. Without hostNetwork, `sysctls` defaults to net.ipv4.ip_unprivileged_port_start=0.
  # Keep that entry if you set `sysctls`.
  podSecurityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  # The security context of scalwsd and the agent.
  containerSecurityContext:
    allowPrivilegeEscalation: false
    capabilities: {drop: [ALL]}
    readOnlyRootFilesystem: true
  # The readiness probe of scalwsd. A proxy is ready once it has its first configuration and endpoints, and listens.
  # Lagging or losing the agent or the controller never makes it unready.
  # On a busy node, the kubelet itself can take more than the default timeout of a second.
  # Kubernetes marks a terminating pod as not ready by itself. With /readyz, kube-proxy would also drop the traffic that still reaches its node.
  readinessProbe: {httpGet: {path: /servingz, port: 9447}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 2}
  # The liveness probe of scalwsd. The supervisor restarts a hung worker itself, so this probe covers the supervisor.
  # A hung process cannot drain, hence the short grace period.
  livenessProbe:
    httpGet: {path: /healthz, port: 9447}
    initialDelaySeconds: 4
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 4
    terminationGracePeriodSeconds: 1
  # The startup probe of scalwsd.
  startupProbe: {}
  # Additional arguments of scalwsd (docs/reference/cli.md).
  extraArgs: []
  # Additional environment variables of scalwsd.
  extraEnv: []
  # Additional volume mounts of scalwsd.
  extraVolumeMounts: []
  extraVolumes: []
  extraContainers: []
  # Additional init containers.
  extraInitContainers: []
  agent:
    # A pod is unready while any container is down, so the agent restarts itself and this probe is the last resort.
    livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6, terminationGracePeriodSeconds: 1}
    extraArgs: []
    extraEnv: []
    extraVolumeMounts: []

# A second GatewayClass, whose Gateways each get their own proxies and address (docs/guides/gateway-fleets.md).
# Their pods use the values of `fleet`, except hostNetwork, hostPort and priorityClassName.
gatewayFleets:
  # Lets the controllers create workloads, within the bounds of an admission policy. Requires the Gateway API CRDs.
  enabled: false
  # The name of the class. Defaults to RELEASE-per-gateway.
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
  # Like fleet.updateStrategy, which is not inherited.
  updateStrategy: {}
  # Like fleet.podDisruptionBudget, which is not inherited. Each Gateway always has a budget.
  podDisruptionBudget: {}
  # The Service of each Gateway. It also takes labels, loadBalancerClass, loadBalancerSourceRanges, ipFamilyPolicy and ipFamilies.
  service:
    # LoadBalancer, NodePort or ClusterIP.
    type: LoadBalancer
    # Like fleet.service.externalTrafficPolicy.
    externalTrafficPolicy: Local
    annotations: {}
    # A second Service for each Gateway, like fleet.service.internal. It takes the keys of the first, and nothing from the Gateway but its ports.
    internal:
      # Create the second Service.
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
    # The keys allowed in spec.infrastructure.labels; a trailing `*` matches any suffix. Labels can select network policies
    # and cloud identities.
    labels: []
    # Like `labels`, for spec.infrastructure.annotations.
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
  # PEM certificates to trust for the connection to a private CA, instead of the system's roots: `--set-file acme.caBundle=ca.pem`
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
  # The namespace for the keys of all accounts and certificates, which must hold nothing else. Defaults to RELEASE-NAMESPACE-acme.
  namespace: ""
  # Create acme.namespace. `helm uninstall` keeps it.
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
  # The groups that may reach it through the API server. For any other user, scalwsctl impersonates the ServiceAccount `default`
  # of the namespace, which the role `edit` allows.
  groups: ["system:serviceaccounts"]
  # NetworkPolicy peers that may connect, such as the ipBlock of the API server. Empty means any.
  from: []

# Extends the roles `view`, `edit` and `admin` to routes, policies and ReferenceGrants. This covers the routes of other controllers too.
userRoles:
  enabled: true

# OpenTelemetry tracing, as the `OTEL_*` variables of controllers and proxies (docs/guides/tracing.md). Proxies trace the routes that
# fleet.settings.tracing.enabled or an annotation selects. With `headers` or `clientCertificate`, the proxies of Gateways get none of this.
tracing:
  # The collector, such as https://otel-collector.monitoring:4318. Empty disables tracing.
  endpoint: ""
  # http/protobuf (usually port 4318) or grpc (4317).
  protocol: http/protobuf
  # A value of OTEL_TRACES_SAMPLER.
  sampler: parentbased_traceidratio
  # The ratio for the traceidratio samplers, from 0 to 1.
  sampleRatio: 0.1
  # The service.name of the proxies. Defaults to scalws-proxy.
  serviceName: ""
  resourceAttributes: {}
  # CA certificates to trust instead of the system's roots. The Secret or ConfigMap must be in the namespace of each pod.
  ca: {secretName: "", configMapName: "", key: ca.crt}
  # A Secret of type kubernetes.io/tls in the namespace of each pod, for mutual TLS.
  clientCertificate: {secretName: ""}
  # A Secret in the namespace of each pod, with request headers as NAME=VALUE,NAME=VALUE. It is read at startup.
  headers: {secretName: "", key: headers}

# NetworkPolicies for controllers and proxies. Disable them if the network plugin does not support them.
networkPolicies:
  enabled: true
  # The peers (NetworkPolicyPeer) that may reach the proxies' listeners. Empty means any.
  clientsFrom: []
  # The peers that may reach the metrics ports. Empty means any. Metrics name the routes of all namespaces, so set this to
  # the namespace of your Prometheus.
  metricsFrom:
  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  # The peers that may reach the controllers' ports for agents. Empty means any. Proxies with hostNetwork connect from
  # the addresses of their nodes.
  agentsFrom: []

# ServiceMonitor and PodMonitor. Requires the Prometheus Operator CRDs.
serviceMonitor:
  enabled: false
  # The scrape interval. Keep it below 30s, or ScalwsProxyStuck can fire on the last sample of a deleted controller pod.
  interval: 15s
  scrapeTimeout: ""
  labels: {}
  # Target relabelings for every monitor, after the chart's own relabelings.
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
  # The namespace of the ConfigMap. Defaults to the release namespace.
  namespace: ""
  labels: {grafana_dashboard: "1"}
