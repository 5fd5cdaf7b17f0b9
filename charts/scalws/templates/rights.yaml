# Proxies have no rights at all: their token is for the controllers, and the API server takes it for nothing.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "scalws.proxies" . }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
{{- if .Values.controller.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
---
# The rights of the controllers are those of docs/reference/controller-rights.yaml; a test compares them rule by rule.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# What routes lead to, certificates, authorities and users (Secrets), authorities and headers (ConfigMaps), labels of namespaces.
- apiGroups: [""]
  resources: [services, secrets, configmaps, namespaces]
  verbs: [list, watch]
# Whether a proxy's pod is there at enrollment, and goes on to be.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
# From a pod by its owners to the workload that a ProxyFleet declares.
- apiGroups: [apps]
  resources: [replicasets, deployments, daemonsets, statefulsets]
  verbs: [get]
# Whose token a proxy presents. It changes nothing.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
# The addresses that requests go to.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
# What is served, and by whom.
- apiGroups: [networking.k8s.io]
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
# Which fleets there are.
- apiGroups: [scalws.io]
  resources: [proxyfleets]
  verbs: [list, watch]
# What the proxies of a fleet run, in its status.
- apiGroups: [scalws.io]
  resources: [proxyfleets/status]
  verbs: [patch]
# What is served, and by whom, in the Gateway API.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses, gateways, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, referencegrants, backendtlspolicies]
  verbs: [list, watch]
# The addresses of Ingresses of our classes. Their spec cannot be written with this.
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
# Conditions of Gateways of our classes, and our entries among the parents of routes.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gateways/status, httproutes/status, grpcroutes/status, tlsroutes/status, tcproutes/status, udproutes/status]
  verbs: [patch]
# Events for the owners of objects. A new leader lists ours once, so that it repeats none.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Namespace }}-{{ include "scalws.name" . }}-controller
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" . }}-controller, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# Who leads.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "scalws.name" . }}-controller]
  verbs: [get, update]
# The Lease, if somebody deletes it: a name cannot be asked of what is not there yet.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
# The authority that signs proxies.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ include "scalws.name" . }}-ca]
  verbs: [get, update]
# The same, at the first start. The API server cannot be told a name here; no other is ever made.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
# Its certificates, for proxies to trust. They are applied, and that has a name also when nothing is there yet.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ include "scalws.name" . }}-ca-bundle]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "scalws.name" . }}-controller}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" . }}-controller, namespace: {{ .Release.Namespace }}}
---
# For those who use scalwsctl; bound to nobody. They see the status of objects in all namespaces, and may confirm a held world.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "scalws.name" . }}-operator
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# Where the controllers are, and which of them leads.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "scalws.name" . }}-controller]
  verbs: [get]
# The way to the status API. A WebSocket begins as a GET, and newer API servers ask for both.
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
# The rest is for `check` and `dump`, and for the commands of kubectl that they suggest.
- apiGroups: [""]
  resources: [pods, pods/log, services, events]
  verbs: [get, list]
- apiGroups: [apps]
  resources: [deployments, daemonsets]
  verbs: [get, list]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ include "scalws.name" . }}-ca-bundle]
  verbs: [get]
{{- else }}
# The controllers tell proxies here whom to trust.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "scalws.proxies" . }}-ca-bundle
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ include "scalws.controllers" . }}-ca-bundle]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "scalws.proxies" . }}-ca-bundle
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "scalws.proxies" . }}-ca-bundle}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.controllers" . }}-controller, namespace: {{ include "scalws.controllersNamespace" . }}}
{{- end }}
