# The RBAC permissions for `--provision-gateways`, in addition to controller-rights.yaml.
# e2e/tests/cluster/gateway_api/provisioning runs a controller with only these permissions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: scalws-controller-watch-gateway-fleets}
rules: # detects changes to the objects of Gateways; Services and ConfigMaps are watched already
- {apiGroups: [""], resources: [serviceaccounts], verbs: [list, watch]}
- {apiGroups: [apps], resources: [deployments], verbs: [list, watch]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list, watch]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: scalws-controller-watch-gateway-fleets}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-controller-watch-gateway-fleets}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws}
---
# Whoever can create Deployments in a namespace can use all of its ServiceAccounts and Secrets. Limit this role with the
# chart's ValidatingAdmissionPolicy, and bind it only in the namespaces whose Gateways get proxies:
#
#   kubectl create rolebinding scalws-gateway-fleets --namespace NAMESPACE \
#     --clusterrole scalws-controller-write-gateway-fleets --serviceaccount scalws:scalws-controller
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: scalws-controller-write-gateway-fleets}
rules: # server-side apply; `delete` stops the pods of a Gateway that has left its class, and removes optional objects
- {apiGroups: [""], resources: [configmaps, serviceaccounts], verbs: [get, create, patch]}
- {apiGroups: [""], resources: [services], verbs: [get, create, patch, delete]}
- {apiGroups: [apps], resources: [deployments], verbs: [get, create, patch, delete]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, create, patch, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, create, patch]}
