# The chart values of `cargo xtask conformance`: one shared fleet with every port that a test's listener uses.
controller: {replicas: 1}
fleet:
  extraPorts:
  - {port: 8080, protocol: HTTP}
  - {port: 8090, protocol: HTTP}
  - {port: 6443, protocol: HTTPS}
  - {port: 7443, protocol: HTTPS}
  # The Service maps this one to another container port.
  - {port: 8443, containerPort: 18443, protocol: HTTPS}
