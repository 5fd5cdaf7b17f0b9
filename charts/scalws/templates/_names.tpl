{{/* The prefix of all object names. */}}
{{- define "scalws.name" -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* The name of the proxies' workload, service account and Service. */}}
{{- define "scalws.proxies" -}}
{{- printf "%s-%s" (include "scalws.name" .) .Values.fleet.name -}}
{{- end -}}

{{/* The name prefix and namespace of the controllers, which may belong to another release. */}}
{{- define "scalws.controllers" -}}
{{- if .Values.controller.enabled }}{{ include "scalws.name" . }}{{ else }}{{ .Values.controller.release.name | trunc 40 | trimSuffix "-" }}{{ end -}}
{{- end -}}
{{- define "scalws.controllersNamespace" -}}
{{- if .Values.controller.enabled }}{{ .Release.Namespace }}{{ else }}{{ .Values.controller.release.namespace }}{{ end -}}
{{- end -}}

{{/* The name of the IngressClass, which is cluster-scoped. */}}
{{- define "scalws.class" -}}
{{- .Values.fleet.ingressClass.name | default .Release.Name -}}
{{- end -}}

{{/* The name of the GatewayClass, or nothing if the release has none. */}}
{{- define "scalws.gatewayClass" -}}
{{- $create := toString .Values.fleet.gatewayClass.create -}}
{{- $defined := .Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/GatewayClass" -}}
{{- if and .Values.controller.gatewayApi (or (eq $create "true") (and (eq $create "auto") $defined)) -}}
{{- .Values.fleet.gatewayClass.name | default .Release.Name -}}
{{- end -}}
{{- end -}}

{{/* The name of the ProxyFleetTemplate and the default name of its GatewayClass. */}}
{{- define "scalws.perGateway" -}}
{{- include "scalws.name" . }}-per-gateway
{{- end -}}

{{/* The namespace of the ACME store. */}}
{{- define "scalws.acmeNamespace" -}}
{{- .Values.acme.namespace | default (printf "%s-acme" (trunc 58 .Release.Namespace)) -}}
{{- end -}}

{{- define "scalws.labels" -}}
app.kubernetes.io/name: scalws
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "scalws.controllerSelector" -}}
app.kubernetes.io/name: scalws
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: controller
{{- end -}}

{{- define "scalws.proxySelector" -}}
app.kubernetes.io/name: scalws
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: proxy
{{- end -}}

{{- define "scalws.image" -}}
{{- printf "%s/%s:%s" .root.Values.image.registry .name (coalesce .tag .root.Values.image.tag .root.Chart.AppVersion) -}}
{{- end -}}

{{/* The container settings that the "restricted" Pod Security Standard requires. */}}
{{- define "scalws.containerSecurity" -}}
allowPrivilegeEscalation: false
capabilities: {drop: [ALL]}
readOnlyRootFilesystem: true
{{- end -}}

{{/* Takes (list PORTS PORT VALUE). Records in the map PORTS that VALUE uses PORT, or fails if another value does. */}}
{{- define "scalws.reservePort" -}}
{{- $port := index . 1 | toString -}}
{{- with get (first .) $port -}}
{{- fail (printf "%s is %s, which collides with %s; choose another port" (last $) $port .) -}}
{{- end -}}
{{- $_ := set (first .) $port (last .) -}}
{{- end -}}
