# The minimal RBAC permissions for `--source cluster`: read the objects to translate, write status and Events, and use one Lease
# for leader election.
# Ready for `kubectl apply -f`. e2e/tests/cluster/in_cluster.rs runs a controller with only these permissions.
apiVersion: v1
kind: Namespace
metadata: {name: scalws}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: scalws-controller, namespace: scalws}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: scalws-controller}
rules:
- apiGroups: [""] # backends, fleet addresses, certificates, CA bundles and namespace labels
  resources: [services, secrets, configmaps, namespaces]
  verbs: [list, watch]
- apiGroups: [""] # --agent-auth pod-token: verifies that an agent's pod exists, at enrollment and afterwards
  resources: [pods]
  verbs: [get, list, watch]
- apiGroups: [apps] # --agent-auth pod-token: resolves a pod's owners to the workload that a ProxyFleet declares
  resources: [replicasets, deployments, daemonsets, statefulsets]
  verbs: [get]
- apiGroups: [authentication.k8s.io] # --agent-auth pod-token: validates agent tokens
  resources: [tokenreviews]
  verbs: [create]
- apiGroups: [discovery.k8s.io] # backend addresses
  resources: [endpointslices]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io] # not needed with --ingress=false
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
- apiGroups: [scalws.io] # fleet definitions, and the policies of Ingresses and routes
  resources: [proxyfleets, routepolicies]
  verbs: [list, watch]
- apiGroups: [scalws.io] # their status
  resources: [proxyfleets/status, routepolicies/status]
  verbs: [patch]
- apiGroups: [apiextensions.k8s.io] # tells whether objects are being deleted because their CRD is
  resources: [customresourcedefinitions]
  verbs: [get]
- apiGroups: [gateway.networking.k8s.io] # references across namespaces, also those of Ingresses and fleets
  resources: [referencegrants]
  verbs: [list, watch]
- apiGroups: [gateway.networking.k8s.io] # not needed with --gateway-api=false
  resources: [gatewayclasses, gateways, listenersets, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, backendtlspolicies]
  verbs: [list, watch]
- apiGroups: [scalws.io] # not needed with --gateway-api=false
  resources: [proxyfleettemplates]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io] # publishes Ingress addresses; does not allow changing the spec
  resources: [ingresses/status]
  verbs: [patch]
- apiGroups: [gateway.networking.k8s.io] # conditions of Gateway API objects
  resources: [gatewayclasses/status, gateways/status, listenersets/status, httproutes/status, grpcroutes/status, tlsroutes/status, tcproutes/status, udproutes/status, backendtlspolicies/status]
  verbs: [patch]
- apiGroups: [events.k8s.io] # a new leader lists existing Events once to avoid duplicates
  resources: [events]
  verbs: [create, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: scalws-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: scalws-controller, namespace: scalws}
rules:
- apiGroups: [coordination.k8s.io] # leader election
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get, watch, update]
- apiGroups: [coordination.k8s.io] # RBAC cannot restrict create by resourceNames
  resources: [leases]
  verbs: [create]
- apiGroups: [""] # --ca-secret
  resources: [secrets]
  resourceNames: [ca]
  verbs: [get, update]
- apiGroups: [""] # --history-secret
  resources: [secrets]
  resourceNames: [history]
  verbs: [get, update]
- apiGroups: [""] # creates both Secrets
  resources: [secrets]
  verbs: [create]
- apiGroups: [""] # --ca-configmap, also in each other namespace with a ProxyFleet, and --claims-configmap
  resources: [configmaps]
  resourceNames: [ca-bundle, claims]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: scalws-controller, namespace: scalws}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws}
