# Where the images come from. A digest is the safest tag; each image has its own: controller.imageTag and fleet.imageTag.
image:
  registry: localhost
  # -- Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

controller:
  # Off: this release is a fleet alone, served by the controllers of another release.
  enabled: true
  # That release, and its namespace.
  release: {name: scalws, namespace: scalws-system}
  # One leads, the others follow warm and take over.
  replicas: 3
  # Instead of image.tag: for a digest, or for an upgrade in steps.
  imageTag: ""
  # What each may use. Memory grows with the objects of the cluster: about 120 MiB at 5,000 Ingresses, 930 at 50,000 (docs/performance.md).
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
  # How long the others wait for a leader that does not renew, how long it goes on without renewing, and how often it renews.
  lease: {duration: 15s, renewDeadline: 10s, retryPeriod: 2s}
  # How long an authority is valid that the controllers make (it is replaced in half of that), and a proxy's certificate.
  caLifetime: 8760h
  certificateLifetime: 24h
  # The namespaces whose objects are read, besides that of the release; those of other fleets too. Empty: all. The rights are for the whole cluster in
  # either case.
  watchNamespaces: []
  # Whether the objects of the Gateway API are read. Its definitions may be missing.
  gatewayApi: true
  # A read-only web page, for whoever may forward port 9446 of a controller (docs/guides/monitoring.md).
  statusPage: false
  # How many statuses and Events are written in a second, at most. A new Ingress takes two writes; serving it waits for neither.
  statusRate: 50
  # Traces of changes: the OTLP gRPC receiver of a collector, as http://HOST:4317 (empty: no traces), and the share that is traced.
  traces: {endpoint: "", sampleRatio: 0.1}
  nodeSelector: {}
  tolerations: []
  # Further arguments of scalws-controller.
  extraArgs: []

# The fleet that comes with the chart: a ProxyFleet, its workload, and the class that names it.
fleet:
  name: default
  # Deployment or DaemonSet.
  kind: Deployment
  # Not for a DaemonSet.
  replicas: 2
  # Instead of image.tag.
  imageTag: ""
  # The ports that proxies listen on in their pods.
  ports: {http: 80, https: 443}
  ingressClass:
    # -- Defaults to the name of the release.
    name: ""
    # Whether Ingresses without a class are of this one.
    default: false
  # What holds for all Ingresses: spec.ingress of the ProxyFleet (docs/reference/proxy-fleet.md). `scalwsctl migrate --print-values` makes it from
  # the ConfigMap of ingress-nginx. Its publicPorts are those of the Service unless they are given.
  ingress: {}
  # How the proxies are reached from outside.
  service:
    type: LoadBalancer
    # Local keeps the address of the client.
    externalTrafficPolicy: Local
    annotations: {}
    ports: {http: 80, https: 443}
  # IP addresses or DNS names for the status of Ingresses, instead of those of the Service.
  addresses: []
  # How long a proxy that ends goes on to take connections, until load balancers have noticed, and then to finish what is open.
  drain: {delaySeconds: 10, timeoutSeconds: 30}
  # Memory that holds configuration and keys. It counts as memory of the pod: about 1 KiB for each route, kept twice while it is written anew.
  volumeSize: 256Mi
  # What the two containers may use. 10,000 routes take 120 MiB in scalwsd and 55 in the agent after their first load (docs/performance.md).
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

# Who may connect to whom. Off where the network plugin knows no policies.
networkPolicies:
  enabled: true

# For the operator of Prometheus: its definitions must be there.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# The alerts of monitoring/alerts.yaml, for the same operator (docs/guides/monitoring.md).
prometheusRule:
  enabled: false
  labels: {}
  # Names of alerts to leave out.
  without: []

# monitoring/dashboard.json in a ConfigMap, for the sidecar of Grafana.
grafanaDashboard:
  enabled: false
  # -- Defaults to that of the release.
  namespace: ""
  labels: {grafana_dashboard: "1"}
