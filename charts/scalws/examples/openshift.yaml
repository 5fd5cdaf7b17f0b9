# OpenShift with the restricted-v2 security context constraint, which assigns the user. The chart sets none.
fleet:
  # These ports need no sysctl. The Service still has 80 and 443.
  ports: {http: 8080, https: 8443}
  podSecurityContext: {sysctls: []}
  # Without a cloud or MetalLB:
  # service: {type: NodePort, nodePorts: {http: 30080, https: 30443}}
gatewayFleets:
  # These proxies listen on the ports of their Gateway, so they keep the chart's sysctl, which is a safe one.
  pod:
    podSecurityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
networkPolicies:
  metricsFrom:
  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: openshift-user-workload-monitoring}}
