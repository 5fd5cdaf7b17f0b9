# Proxies have no API permissions. The audience of their token is the controller, so the API server rejects it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "scalws.proxies" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
{{- if .Values.controller.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
---
# A test checks that these rules match docs/reference/controller-rights.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# Backends, certificates, CA bundles, credentials, header ConfigMaps and namespace labels.
- apiGroups: [""]
  resources: [services, secrets, configmaps, namespaces]
  verbs: [list, watch]
# Verifies that an agent's pod exists, at enrollment and afterwards.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
# Resolves a pod's owners to the workload that a ProxyFleet declares.
- apiGroups: [apps]
  resources: [replicasets, deployments, daemonsets, statefulsets]
  verbs: [get]
# Validates agent tokens.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
# Backend addresses.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
# Fleet definitions, and the policies of Ingresses and routes.
- apiGroups: [scalws.io]
  resources: [proxyfleets, routepolicies]
  verbs: [list, watch]
# Their status.
- apiGroups: [scalws.io]
  resources: [proxyfleets/status, routepolicies/status]
  verbs: [patch]
# Tells whether objects are being deleted because their CRD is.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get]
# References across namespaces, also those of Ingresses and fleets.
- apiGroups: [gateway.networking.k8s.io]
  resources: [referencegrants]
  verbs: [list, watch]
{{- if .Values.controller.ingress }}
# Ingress configuration.
- apiGroups: [networking.k8s.io]
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
# Publishes Ingress addresses. This does not allow changing the spec.
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
{{- end }}
{{- if .Values.controller.gatewayAPI }}
# Gateway API configuration.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses, gateways, listenersets, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, backendtlspolicies]
  verbs: [list, watch]
# The parameters of GatewayClasses and Gateways.
- apiGroups: [scalws.io]
  resources: [proxyfleettemplates]
  verbs: [list, watch]
# Gateway API status.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses/status, gateways/status, listenersets/status, httproutes/status, grpcroutes/status, tlsroutes/status,
    tcproutes/status, udproutes/status, backendtlspolicies/status]
  verbs: [patch]
{{- end }}
{{- if .Values.gatewayFleets.enabled }}
# Detects changes to the objects of Gateways. The permission to write them is in gateway-fleets.yaml.
- {apiGroups: [""], resources: [serviceaccounts], verbs: [list, watch]}
- {apiGroups: [apps], resources: [deployments], verbs: [list, watch]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list, watch]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch]}
{{- end }}
# A new leader lists existing Events once to avoid duplicates.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
{{- $role := printf "%s-%s-controller" .Release.Namespace (include "scalws.name" .) }}
{{- $watched := include "scalws.watchedNamespaces" . | fromJsonArray }}
{{- range $watched }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ quote . }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" $ }}-controller, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- if $watched }}
{{- /* roleRef is immutable, so the binding changes its name with its role. */}}
{{- $role = print $role "-cluster-scoped" }}
---
# The rules above that a RoleBinding cannot grant.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
- {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get]}
{{- if .Values.controller.ingress }}
- {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [list, watch]}
{{- end }}
{{- if .Values.controller.gatewayAPI }}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses], verbs: [list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status], verbs: [patch]}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" . }}-controller, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# Leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "scalws.name" . }}-controller]
  verbs: [get, watch, update]
# Recreates a deleted Lease. RBAC cannot restrict create by resourceNames.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
# The CA that signs agent certificates.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ include "scalws.name" . }}-ca]
  verbs: [get, update]
# The history of changes.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ include "scalws.name" . }}-history]
  verbs: [get, update]
# Creates both Secrets. RBAC cannot restrict create by resourceNames.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
# The CA bundle for agents, the dates of edited claims and the last good settings. With server-side apply, resourceNames restricts create as well.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ include "scalws.name" . }}-ca-bundle, {{ include "scalws.name" . }}-claims]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "scalws.name" . }}-controller}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" . }}-controller, namespace: {{ .Release.Namespace }}}
---
# For users of scalwsctl; not bound by default. It allows reading status in all namespaces, approving a deletion and promoting settings.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "scalws.name" . }}-operator
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# Finds the controllers and the leader.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "scalws.name" . }}-controller]
  verbs: [get]
# Reaches the status API. The WebSocket starts as a GET, and newer API servers require both verbs.
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
# The remaining rules are for `check`, `dump` and the kubectl commands that they suggest.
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
# Lets the controllers publish the CA bundle in this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "scalws.proxies" . }}-ca-bundle
  namespace: {{ quote $.Release.Namespace }}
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
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "scalws.proxies" . }}-ca-bundle}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.controllers" . }}-controller, namespace: {{ include "scalws.controllersNamespace" . }}}
{{- end }}
