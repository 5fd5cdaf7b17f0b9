# Amazon EKS with the AWS Load Balancer Controller: a public and an internal Network Load Balancer that send to the pods directly.
# With EKS Auto Mode, each class is eks.amazonaws.com/nlb. In an IPv6 cluster, add this annotation to each Service:
#   service.beta.kubernetes.io/aws-load-balancer-ip-address-type: dualstack
fleet:
  service:
    loadBalancerClass: service.k8s.aws/nlb
    annotations:
      service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
      service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: preserve_client_ip.enabled=true
    # It serves the same routes. Remove it if clients in the VPC can use the public address.
    # It does not preserve the client's address, because a proxy could then not reach itself through it, as for an auth-url.
    # Allow lists therefore see the private address of the load balancer (docs/guides/client-address.md).
    internal:
      enabled: true
      loadBalancerClass: service.k8s.aws/nlb
      annotations:
        service.beta.kubernetes.io/aws-load-balancer-scheme: internal
        service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
  # A load balancer is slower than Kubernetes to add and to remove a target.
  minReadySeconds: 60
  drain: {delaySeconds: 120}
  autoscaling:
    enabled: true
    behavior: {scaleDown: {policies: [{type: Pods, value: 1, periodSeconds: 180}]}}
# These take effect with gatewayFleets.enabled.
gatewayFleets:
  service:
    loadBalancerClass: service.k8s.aws/nlb
    annotations:
      # With internet-facing, every Gateway of the class gets a public address.
      service.beta.kubernetes.io/aws-load-balancer-scheme: internal
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
