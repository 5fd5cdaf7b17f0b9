{{- if and .Values.controller.enabled .Values.tenantAPI.enabled -}}
{{- $name := printf "%s-tenants" (include "scalws.name" .) -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  selector: {{- include "scalws.controllerSelector" . | nindent 4 }}
  ports:
  - {name: https, port: 443, targetPort: tenants}
---
# This only reaches the port. A request also needs a token, which the role `edit` can create for its own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [services/proxy]
  resourceNames: ["https:{{ $name }}:https"]
  verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
{{- range .Values.tenantAPI.groups }}
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: {{ quote . }}}
{{- end }}
{{- end }}
