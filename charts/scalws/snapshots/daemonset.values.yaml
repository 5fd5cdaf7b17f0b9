# A proxy on every node, exposed through node ports, without NetworkPolicies or the Gateway API.
controller: {gatewayApi: false}
fleet:
  addresses: [192.0.2.1, edge.example.com]
  kind: DaemonSet
  service: {type: NodePort, externalTrafficPolicy: Cluster}
  ingressClass: {name: edge, default: true}
  nodeSelector: {node-role.kubernetes.io/edge: ""}
networkPolicies: {enabled: false}
