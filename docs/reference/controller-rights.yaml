# The rights of a controller with `--source cluster`, and no others: it reads what it translates, writes statuses and Events, and
# one Lease says who leads.
# `kubectl apply -f` it as it is; e2e/tests/cluster/in_cluster.rs runs a controller with nothing else.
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
- apiGroups: [""] # what routes lead to and where fleets are reached, certificates, authorities of backends, labels of namespaces
  resources: [services, secrets, configmaps, namespaces]
  verbs: [list, watch]
- apiGroups: [""] # --agent-auth pod-token: whether an agent's pod is there, and goes on to be; no more than its metadata is watched
  resources: [pods]
  verbs: [get, list, watch]
- apiGroups: [apps] # --agent-auth pod-token: from a pod by its owners to the workload that a ProxyFleet declares
  resources: [replicasets, deployments, daemonsets, statefulsets]
  verbs: [get]
- apiGroups: [authentication.k8s.io] # --agent-auth pod-token: whose token an agent presents
  resources: [tokenreviews]
  verbs: [create]
- apiGroups: [discovery.k8s.io] # the addresses that requests go to
  resources: [endpointslices]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io] # not with --ingress=false
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
- apiGroups: [scalws.io] # which fleets there are
  resources: [proxyfleets]
  verbs: [list, watch]
- apiGroups: [scalws.io] # what the proxies of a fleet run
  resources: [proxyfleets/status]
  verbs: [patch]
- apiGroups: [gateway.networking.k8s.io] # not with --gateway-api=false
  resources: [gatewayclasses, gateways, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, referencegrants, backendtlspolicies]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io] # the addresses of Ingresses of our classes. Their spec cannot be written with this
  resources: [ingresses/status]
  verbs: [patch]
- apiGroups: [gateway.networking.k8s.io] # conditions of Gateways of our classes, and our entries among the parents of routes
  resources: [gateways/status, httproutes/status, grpcroutes/status, tlsroutes/status, tcproutes/status, udproutes/status]
  verbs: [patch]
- apiGroups: [events.k8s.io] # Events for the owners of objects. A new leader lists ours once, so that it repeats none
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
- apiGroups: [coordination.k8s.io] # who leads
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get, update]
- apiGroups: [coordination.k8s.io] # a name cannot be asked of what is not there yet
  resources: [leases]
  verbs: [create]
- apiGroups: [""] # --ca-secret
  resources: [secrets]
  resourceNames: [ca]
  verbs: [get, update]
- apiGroups: [""] # the same, once
  resources: [secrets]
  verbs: [create]
- apiGroups: [""] # --ca-configmap; the same rule in each other namespace with a ProxyFleet
  resources: [configmaps]
  resourceNames: [ca-bundle]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: scalws-controller, namespace: scalws}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws}
