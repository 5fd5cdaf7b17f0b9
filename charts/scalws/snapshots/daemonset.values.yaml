# A proxy on every node, exposed through host and node ports, without NetworkPolicies or the Gateway API.
controller: {gatewayAPI: false}
fleet:
  addresses: [192.0.2.1, edge.example.com]
  kind: DaemonSet
  hostPort: {enabled: true}
  updateStrategy: {type: OnDelete}
  podDisruptionBudget: {enabled: false}
  service: {type: NodePort, externalTrafficPolicy: Cluster, nodePorts: {http: 30080}, externalIPs: [192.0.2.1]}
  ingressClass: {name: edge, default: true}
  nodeSelector: {node-role.kubernetes.io/edge: ""}
networkPolicies: {enabled: false}
