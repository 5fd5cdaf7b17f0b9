{{- $name := include "scalws.proxies" . -}}
{{- if and (hasKey .Values "enabled") (not .Values.enabled) -}}
{{- fail "enabled is false, but only a parent chart can act on it; add `condition: scalws.enabled` to the dependency" -}}
{{- end -}}
{{- if and .Values.fleet.hostNetwork .Values.fleet.hostPort.enabled -}}
{{- fail "fleet.hostPort.enabled has no effect with fleet.hostNetwork; set fleet.ports instead" -}}
{{- end -}}
{{- if and .Values.fleet.autoscaling.enabled (ne .Values.fleet.kind "Deployment") -}}
{{- fail "fleet.autoscaling.enabled requires fleet.kind Deployment; a DaemonSet has one proxy on each node" -}}
{{- end -}}
{{- if not (or .Values.controller.ingress .Values.controller.gatewayAPI) -}}
{{- fail "controller.ingress and controller.gatewayAPI are both false; enable at least one" -}}
{{- end -}}
{{- $settings := include "scalws.settings" . | fromJson -}}
{{- include "scalws.checkHTTP3" (list "fleet.settings" $settings) -}}
{{- /* Maps from each port in use to the value that uses it. */ -}}
{{- $public := dict -}}
{{- $container := dict "9446" "the agent's metrics port" "9447" "the probe port of scalwsd" -}}
{{- range $scheme, $port := .Values.fleet.ports -}}
{{- include "scalws.reservePort" (list $container (int $port) (print "fleet.ports." $scheme)) -}}
{{- $_ := set $public (get $settings.publicPorts $scheme | int | toString) (print "fleet.settings.publicPorts." $scheme) -}}
{{- $_ := set $public (get $.Values.fleet.service.ports $scheme | int | toString) (print "fleet.service.ports." $scheme) -}}
{{- end -}}
{{- range $containerPort, $port := include "scalws.http3Ports" . | fromJson -}}
{{- $_ := set $container (print $containerPort "/UDP") "fleet.settings.tls.http3" -}}
{{- $_ := set $public (print (int $port) "/UDP") "fleet.settings.tls.http3" -}}
{{- if eq (int $containerPort) (int $.Values.fleet.ports.https) -}}
{{- $_ := set $public (print (int $.Values.fleet.service.ports.https) "/UDP") "fleet.settings.tls.http3" -}}
{{- end -}}
{{- end -}}
{{- range $index, $extra := .Values.fleet.extraPorts -}}
{{- $transport := eq .protocol "UDP" | ternary "/UDP" "" -}}
{{- include "scalws.reservePort" (list $public (print (int .port) $transport) (printf "fleet.extraPorts[%d].port" $index)) -}}
{{- include "scalws.reservePort" (list $container (print (.containerPort | default .port | int) $transport) (printf "fleet.extraPorts[%d].containerPort" $index)) -}}
{{- end -}}
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata:
  name: {{ .Values.fleet.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.controller.name }}
    scalws.io/controller: {{ quote . }}
    {{- end }}
  {{- with .Values.fleet.promote }}
  annotations: {scalws.io/promote: {{ quote . }}}
  {{- end }}
spec:
  workload: {kind: {{ .Values.fleet.kind }}, name: {{ $name }}}
  serviceName: {{ $name }}
  {{- with .Values.fleet.rollout }}
  rollout: {{ toJson . }}
  {{- end }}
  {{- with .Values.fleet.addresses }}
  addresses: {{ toJson . }}
  {{- end }}
  listeners:
  - {name: http, port: {{ .Values.fleet.ports.http }}, protocol: HTTP}
  - {name: https, port: {{ .Values.fleet.ports.https }}, protocol: HTTPS}
  {{- with .Values.fleet.extraPorts }}
  extraPorts:
  {{- range . }}{{ omit . "nodePort" | list | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  settings: {{- toYaml $settings | nindent 4 }}
{{- with include "scalws.gatewayClass" . }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: {{ . }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
spec:
  controllerName: {{ include "scalws.gatewayController" $ }}
  parametersRef: {group: scalws.io, kind: ProxyFleet, namespace: {{ $.Release.Namespace }}, name: {{ $.Values.fleet.name }}}
{{- end }}
{{- if .Values.controller.ingress }}
---
# A fleet receives configuration only if a class references it.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ include "scalws.class" . }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
  {{- if .Values.fleet.ingressClass.default }}
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
  {{- end }}
spec:
  controller: {{ include "scalws.ingressController" . }}
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: {{ .Release.Namespace }}, name: {{ .Values.fleet.name }}}
{{- end }}
---
apiVersion: apps/v1
kind: {{ .Values.fleet.kind }}
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: proxy
  {{- include "scalws.fields" (list 2 (pick .Values.fleet "annotations")) }}
spec:
  {{- include "scalws.fields" (list 2 (pick .Values.fleet "minReadySeconds")) }}
  selector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
  {{- if eq .Values.fleet.kind "Deployment" }}
  {{- if not .Values.fleet.autoscaling.enabled }}
  replicas: {{ .Values.fleet.replicas }}
  {{- end }}
  {{- /* A new proxy is ready before an old one terminates, unless it may have to wait for that one's ports. */}}
  {{- $surge := or .Values.fleet.hostNetwork .Values.fleet.hostPort.enabled | ternary 0 1 }}
  strategy: {{- .Values.fleet.updateStrategy | default (dict "rollingUpdate" (dict "maxSurge" $surge "maxUnavailable" (sub 1 $surge))) | toYaml | nindent 4 }}
  {{- else }}
  updateStrategy: {{- .Values.fleet.updateStrategy | default (dict "rollingUpdate" (dict "maxUnavailable" 1)) | toYaml | nindent 4 }}
  {{- end }}
  template: {{- include "scalws.pod" (dict "root" . "shared" true) | nindent 4 }}
{{- if .Values.fleet.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec: {{- include "scalws.budget" .Values.fleet.podDisruptionBudget | nindent 2 }}
  selector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
{{- end }}
{{- if .Values.fleet.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}}
  {{- include "scalws.autoscaler" .Values.fleet.autoscaling | nindent 2 }}
{{- end }}
