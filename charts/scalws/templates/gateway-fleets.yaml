{{- if .Values.gatewayFleets.enabled -}}
{{- $values := .Values.gatewayFleets -}}
{{- $name := include "scalws.perGateway" . -}}
{{- if not (and .Values.controller.enabled .Values.controller.gatewayAPI) -}}
{{- fail "gatewayFleets.enabled requires controller.enabled and controller.gatewayAPI" -}}
{{- end -}}
{{- range $values.namespaces -}}
{{- if and $.Values.controller.watchNamespaces (not (has . (append $.Values.controller.watchNamespaces $.Release.Namespace))) -}}
{{- fail (printf "gatewayFleets.namespaces has %s, which is not watched; add it to controller.watchNamespaces" .) -}}
{{- end -}}
{{- end -}}
{{- $pod := include "scalws.pod" (dict "root" . "shared" false) -}}
{{- /* Users with pods/exec in a Gateway's namespace gain the privileges of its pods. */ -}}
{{- $privileges := `"(privileged|allowPrivilegeEscalation)":true|"runAsNonRoot":false|"runAsUser":0|"(add|hostPath|hostPort|seLinuxOptions|Unconfined|Unmasked)"` -}}
{{- range $key := list "podSecurityContext" "containerSecurityContext" "extraContainers" "extraInitContainers" "extraVolumes" -}}
{{- with and (not (hasKey $values.pod $key)) (get $.Values.fleet $key | toJson | regexFind $privileges) -}}
{{- fail (printf "the proxies of Gateways would inherit %s from fleet.%s; set gatewayFleets.pod.%s" . $key $key) -}}
{{- end -}}
{{- end -}}
{{- with and (not (hasKey $values.pod "extraEnv")) (toJson .Values.fleet.extraEnv | regexFind "OTEL_EXPORTER_OTLP_(TRACES_)?(HEADERS|CLIENT_KEY)") -}}
{{- fail (printf "the proxies of Gateways would inherit %s from fleet.extraEnv; set gatewayFleets.pod.extraEnv" .) -}}
{{- end -}}
{{- if and $values.service.loadBalancerSourceRanges (eq $values.service.type "NodePort") -}}
{{- fail "gatewayFleets.service.loadBalancerSourceRanges has no effect on the type NodePort; remove it" -}}
{{- end -}}
{{- include "scalws.checkHTTP3" (list "gatewayFleets.settings" $values.settings) -}}
apiVersion: scalws.io/v1alpha1
kind: ProxyFleetTemplate
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  {{- if hasKey $values "replicas" }}
  replicas: {{ $values.replicas }}
  {{- end }}
  {{- include "scalws.fields" (list 2 (dict "strategy" $values.updateStrategy)) }}
  {{- with $values.podDisruptionBudget }}
  podDisruptionBudget: {{- include "scalws.budget" . | nindent 4 }}
  {{- end }}
  {{- if ($values.autoscaling).enabled }}
  autoscaling: {{- include "scalws.autoscaler" $values.autoscaling | nindent 4 }}
  {{- end }}
  service: {{- omit $values.service "internal" | toYaml | nindent 4 }}
  {{- with include "scalws.internalService" (list "gatewayFleets.service" $values.service) | fromJson }}
  internalService: {{- toYaml . | nindent 4 }}
  {{- end }}
  limits: {{- merge (dict "namespaces" $values.namespaces) $values.limits | toYaml | nindent 4 }}
  {{- with $values.settings }}
  settings: {{- toYaml . | nindent 4 }}
  {{- end }}
  pod: {{- $pod | nindent 4 }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: {{ $values.className | default $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  controllerName: {{ include "scalws.gatewayController" . }}
  parametersRef: {group: scalws.io, kind: ProxyFleetTemplate, namespace: {{ .Release.Namespace }}, name: {{ $name }}}
---
# Without admission-policy.yaml, this role could run any pod as any service account and delete any Service.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
- {apiGroups: [""], resources: [configmaps, serviceaccounts], verbs: [get, create, patch]}
- {apiGroups: [""], resources: [services], verbs: [get, create, patch, delete]}
- {apiGroups: [apps], resources: [deployments], verbs: [get, create, patch, delete]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, create, patch, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, create, patch]}
{{- range coalesce $values.namespaces (include "scalws.watchedNamespaces" . | fromJsonArray) (list "") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if . }}RoleBinding{{ else }}ClusterRoleBinding{{ end }}
metadata:
  name: {{ $.Release.Namespace }}-{{ $name }}
  {{- with . }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $.Release.Namespace }}-{{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" $ }}-controller, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
