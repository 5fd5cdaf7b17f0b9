# Container images. To pin digests, set controller.imageTag and fleet.imageTag.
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
  # One replica is the leader. The others are warm standbys.
  replicas: 3
  # Overrides image.tag, for a digest or a staged upgrade.
  imageTag: ""
  # Per replica. Memory grows with the cluster: about 120 MiB at 5,000 Ingresses, 930 MiB at 50,000 (docs/performance.md).
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
  # Leader election timing, as in client-go. Followers also probe the leader: they replace it at once if it has exited, and
  # after 1.5 times retryPeriod (at least 3s) if it neither responds nor renews (docs/guides/replicas.md#failover).
  lease: {duration: 15s, renewDeadline: 10s, retryPeriod: 2s}
  # Validity of a generated CA, which is rotated after half of it, and of agent certificates.
  caLifetime: 8760h
  certificateLifetime: 24h
  # Namespaces to watch in addition to the release namespace; include those of other fleets. Empty means all namespaces.
  # RBAC permissions are cluster-wide in either case.
  watchNamespaces: []
  # The two inputs. One that is switched off gets no watches, RBAC rules or class.
  ingress: true
  # The chart never installs the Gateway API CRDs. The controllers pick them up when they appear.
  gatewayApi: true
  # Serve a read-only status page, reachable by forwarding port 9446 of a controller (docs/guides/monitoring.md).
  statusPage: false
  # Maximum status and Event writes per second. A new Ingress takes two writes; serving it waits for neither.
  statusRate: 50
  # Tracing of changes: an OTLP gRPC endpoint such as http://HOST:4317 (empty disables tracing), and the sampling ratio.
  traces: {endpoint: "", sampleRatio: 0.1}
  nodeSelector: {}
  tolerations: []
  # Additional arguments for scalws-controller.
  extraArgs: []

# The fleet that this chart installs: a ProxyFleet, its workload, its IngressClass and its GatewayClass.
fleet:
  name: default
  # Deployment or DaemonSet.
  kind: Deployment
  # Ignored for a DaemonSet.
  replicas: 2
  # Overrides image.tag.
  imageTag: ""
  # Container ports of the proxies.
  ports: {http: 80, https: 443}
  # More ports for the listeners of Gateways, such as {port: 8443, protocol: HTTPS}. The protocols are HTTP, HTTPS, TLS, TCP and UDP.
  # `port` is that of the Service and the listener; `containerPort` defaults to it. Adding or removing one restarts no pod.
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
  # Settings for all Ingresses: spec.ingress of the ProxyFleet (docs/reference/proxy-fleet.md). `scalwsctl migrate --print-values` generates
  # them from the ingress-nginx ConfigMap. publicPorts defaults to the ports of the Service.
  ingress: {}
  # The Service that exposes the proxies.
  service:
    type: LoadBalancer
    # Local preserves the client IP address.
    externalTrafficPolicy: Local
    annotations: {}
    ports: {http: 80, https: 443}
  # IP addresses or DNS names to publish in Ingress and Gateway status instead of those of the Service.
  addresses: []
  # A terminating proxy accepts connections for delaySeconds, so that load balancers can react, and then drains for up to timeoutSeconds.
  drain: {delaySeconds: 10, timeoutSeconds: 30}
  # Size of the tmpfs for configuration and keys. It counts as pod memory: about 1 KiB per route, twice that during compaction.
  volumeSize: 256Mi
  # Node disk space per proxy for request bodies that are being buffered. One namespace can use up to 3/8 of it (docs/reference/http.md).
  requestBufferMiB: 4096
  # Forward to the cluster IPs of Services while a proxy has no controller (docs/guides/controller-outage.md). Disable this if proxy
  # pods cannot reach cluster IPs.
  serviceFallback: true
  # After the initial load, 10,000 routes use 120 MiB in scalwsd and 55 MiB in the agent (docs/performance.md).
  resources:
    scalwsd:
      requests: {cpu: 250m, memory: 192Mi}
      limits: {memory: 1Gi}
    agent:
      requests: {cpu: 50m, memory: 64Mi}
      limits: {memory: 512Mi}
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 70
  nodeSelector: {}
  tolerations: []

# A second GatewayClass, whose Gateways each get their own proxies and address (docs/guides/install.md#a-fleet-per-gateway).
# Their pods use the image, resources, drain, volume and scheduling values of `fleet`.
gatewayFleets:
  # Lets the controllers create workloads, within the bounds of an admission policy. Requires the Gateway API CRDs.
  enabled: false
  # -- Defaults to RELEASE-per-gateway.
  className: ""
  # The namespaces in which the controllers may create workloads. They must exist. Empty means all namespaces.
  namespaces: []
  # Proxies per Gateway. With null, a Deployment starts with one and an autoscaler may change that.
  replicas: 2
  # The Service of each Gateway. loadBalancerClass may be set too.
  service:
    type: LoadBalancer
    externalTrafficPolicy: Local
    annotations: {}
  # What the owner of a Gateway may ask for. `gateways` and `gatewaysPerNamespace` limit the number of Gateways.
  limits:
    replicas: 10
    # Service types besides service.type.
    serviceTypes: []
    # Networks in CIDR notation for spec.addresses.
    addresses: []
    # Keys for spec.infrastructure; a trailing * matches any suffix. They can select network policies and cloud identities.
    labels: []
    annotations: []
  # Proxy settings in the format of fleet.ingress, which these proxies do not inherit.
  ingress: {}

# Automatic certificates for hosts without a usable Secret, in every fleet (docs/guides/certificates-acme.md). A fleet opts out with
# fleet.ingress.tls.acme or gatewayFleets.ingress.tls.acme set to false.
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

# NetworkPolicies for controllers and proxies. Disable them if the network plugin does not support them.
networkPolicies:
  enabled: true

# ServiceMonitor and PodMonitor. Requires the Prometheus Operator CRDs.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# The alerts in monitoring/alerts.yaml, for the Prometheus Operator (docs/guides/monitoring.md).
prometheusRule:
  enabled: false
  labels: {}
  # Names of alerts to omit.
  without: []

# monitoring/dashboard.json as a ConfigMap for the Grafana sidecar.
grafanaDashboard:
  enabled: false
  # -- Defaults to the release namespace.
  namespace: ""
  labels: {grafana_dashboard: "1"}
