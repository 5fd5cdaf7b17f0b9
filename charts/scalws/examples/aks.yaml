# Azure Kubernetes Service with a Standard Load Balancer. With the default externalTrafficPolicy, Local, it probes kube-proxy's
# health check port, so the proxies need no probe path.
fleet:
  service:
    annotations:
      # In minutes. It must exceed the silence of long-lived connections.
      service.beta.kubernetes.io/azure-load-balancer-tcp-idle-timeout: "30"
      # An existing public address:
      # service.beta.kubernetes.io/azure-pip-name: ingress
    internal:
      enabled: false
      annotations:
        service.beta.kubernetes.io/azure-load-balancer-internal: "true"
  drain: {delaySeconds: 20}
  nodeSelector: {kubernetes.io/os: linux}
  autoscaling: {enabled: true}
controller:
  nodeSelector: {kubernetes.io/os: linux}
