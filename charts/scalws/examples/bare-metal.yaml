# No load balancer: a proxy on ports 80 and 443 of every node. The namespace must allow the privileged Pod Security Standard.
# NetworkPolicies do not apply to these pods, so close ports 9446 and 9447 (metrics and probes) in the nodes' firewall.
fleet:
  kind: DaemonSet
  hostNetwork: true
  service: {type: ClusterIP}
  # Replace this with the addresses or DNS names of the nodes. They appear in the status of Ingresses and Gateways.
  addresses: [ingress.example.com]
  # Kubernetes gives an added capability only to root. To run without root, remove both contexts and either set
  # net.ipv4.ip_unprivileged_port_start=0 on the nodes, or replace hostNetwork with hostPort.enabled.
  podSecurityContext: {runAsNonRoot: false, runAsUser: 0}
  containerSecurityContext:
    capabilities: {add: [NET_BIND_SERVICE]}
