# Amazon EKS with the AWS Load Balancer Controller: a public and an internal Network Load Balancer that send to the pods directly.
fleet:
  service:
    loadBalancerClass: service.k8s.aws/nlb
    annotations:
      service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
      service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: preserve_client_ip.enabled=true
    # It serves the same routes. Remove it if clients in the VPC can use the public address.
    internal:
      enabled: true
      loadBalancerClass: service.k8s.aws/nlb
      annotations:
        service.beta.kubernetes.io/aws-load-balancer-scheme: internal
        service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
        service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: preserve_client_ip.enabled=true
  # A load balancer is slower than Kubernetes to add and to remove a target.
  minReadySeconds: 60
  drain: {delaySeconds: 120}
  autoscaling:
    enabled: true
    behavior: {scaleDown: {policies: [{type: Pods, value: 1, periodSeconds: 180}]}}
