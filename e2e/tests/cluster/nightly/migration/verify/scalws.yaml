# The new installation, migrated correctly.
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: proxies}
  settings:
    globalAuth: {url: "http://198.51.100.2:9000/check", signinURL: "https://login.test/start"}
    headers: {request: {X-Auth-User: ""}}
    hsts: {enabled: true}
    tls: {defaultCertificate: edge/default}
    tenancy: {crossNamespacePaths: true, globalAuthOptOut: [apps], subrequestTargets: [198.51.100.2/32]}
---
apiVersion: gateway.networking.k8s.io/v1beta1
kind: ReferenceGrant
metadata: {name: default-certificate, namespace: edge}
spec:
  from: [{group: scalws.io, kind: ProxyFleet, namespace: scalws}]
  to: [{group: "", kind: Secret}]
