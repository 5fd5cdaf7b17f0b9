{{/* The name of this installation. A subchart needs its own, because it shares the release with its parent. */}}
{{- define "scalws.instance" -}}
{{- .Values.fullnameOverride | default .Release.Name -}}
{{- end -}}

{{/* The prefix of all object names. */}}
{{- define "scalws.name" -}}
{{- include "scalws.instance" . | trunc 40 | trimSuffix "-" -}}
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
{{- .Values.fleet.ingressClass.name | default (include "scalws.instance" .) -}}
{{- end -}}

{{/* The name of the GatewayClass, or nothing if the release has none. */}}
{{- define "scalws.gatewayClass" -}}
{{- $create := toString .Values.fleet.gatewayClass.create -}}
{{- $defined := .Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/GatewayClass" -}}
{{- if and .Values.controller.gatewayAPI (or (eq $create "true") (and (eq $create "auto") $defined)) -}}
{{- .Values.fleet.gatewayClass.name | default (include "scalws.instance" .) -}}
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

{{/* The controller names in IngressClasses and GatewayClasses. */}}
{{- define "scalws.ingressController" -}}
scalws.io/ingress-controller{{ with .Values.controller.name }}-{{ . }}{{ end }}
{{- end -}}
{{- define "scalws.gatewayController" -}}
scalws.io/gateway-controller{{ with .Values.controller.name }}-{{ . }}{{ end }}
{{- end -}}

{{/* The watched namespaces as a JSON array, which is empty for all. The ProxyFleet is in the release namespace. */}}
{{- define "scalws.watchedNamespaces" -}}
{{- with .Values.controller.watchNamespaces }}{{ append . $.Release.Namespace | uniq | toJson }}{{ else }}[]{{ end -}}
{{- end -}}

{{- define "scalws.labels" -}}
app.kubernetes.io/name: scalws
app.kubernetes.io/instance: {{ include "scalws.instance" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- include "scalws.items" (list 0 .Values.commonLabels) }}
{{- end -}}

{{- define "scalws.controllerSelector" -}}
app.kubernetes.io/name: scalws
app.kubernetes.io/instance: {{ include "scalws.instance" . }}
app.kubernetes.io/component: controller
{{- end -}}

{{- define "scalws.proxySelector" -}}
app.kubernetes.io/name: scalws
app.kubernetes.io/instance: {{ include "scalws.instance" . }}
app.kubernetes.io/component: proxy
{{- end -}}

{{/* An image reference. Takes (list ROOT NAME IMAGE), where IMAGE is controller.image or fleet.image. */}}
{{- define "scalws.image" -}}
{{- $root := first . -}}
{{- $image := last . -}}
{{- $image.repository | default (printf "%s/%s" $root.Values.image.registry (index . 1)) }}:
{{- coalesce $image.tag $root.Values.image.tag $root.Chart.AppVersion }}{{ with $image.digest }}@{{ . }}{{ end -}}
{{- end -}}

{{/* Takes (list PORTS PORT VALUE). Records in the map PORTS that VALUE uses PORT, or fails if another value does. */}}
{{- define "scalws.reservePort" -}}
{{- $port := index . 1 | toString -}}
{{- with get (first .) $port -}}
{{- fail (printf "%s is %s, which collides with %s; choose another port" (last $) $port .) -}}
{{- end -}}
{{- $_ := set (first .) $port (last .) -}}
{{- end -}}
