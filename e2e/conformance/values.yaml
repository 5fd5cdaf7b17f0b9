# The chart values of `cargo xtask conformance`: one small proxy for each Gateway, and none in the shared fleet.
controller: {replicas: 1}
fleet:
  replicas: 0
  drain: {delaySeconds: 1, timeoutSeconds: 1}
  resources:
    scalwsd: {requests: {cpu: 5m, memory: 16Mi, ephemeral-storage: 1Mi}}
    agent: {requests: {cpu: 5m, memory: 16Mi}}
gatewayFleets:
  enabled: true
  replicas: 1
  limits:
    # The range of e2e/cluster/lb.sh, and the keys that GatewayInfrastructureMetadata uses.
    addresses: [198.51.100.0/24]
    labels: [key2]
    annotations: [key1]
