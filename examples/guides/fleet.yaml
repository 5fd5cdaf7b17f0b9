# In a cluster, the chart creates the ProxyFleet, with the settings in the value fleet.settings. These are the settings
# that the guides show as Helm values, with 127.0. in place of 10.0. so that curl can send from those networks.
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: local}
  settings:
    proxyProtocolSourceRanges: [127.0.1.0/24]
    forwarded: {trustedProxies: [127.0.2.0/24]}
    tls: {defaultCertificate: wildcard-tls}
