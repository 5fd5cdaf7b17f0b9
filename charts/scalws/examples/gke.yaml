# Google Kubernetes Engine, Standard or Autopilot: an external passthrough Network Load Balancer with a backend service.
fleet:
  service:
    annotations:
      cloud.google.com/l4-rbs: enabled
    # A reserved regional address:
    # loadBalancerIP: 203.0.113.10
    internal:
      enabled: false
      annotations:
        networking.gke.io/load-balancer-type: Internal
  drain: {delaySeconds: 30}
  autoscaling: {enabled: true}
  # Autopilot adds these to a Deployment that lacks them, and the admission policy would then deny the proxies of Gateways.
  tolerations: [{key: kubernetes.io/arch, operator: Equal, value: amd64, effect: NoSchedule}]
  containerSecurityContext:
    capabilities: {drop: [ALL, NET_RAW]}
