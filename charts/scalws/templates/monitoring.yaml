{{- if .Values.serviceMonitor.enabled -}}
{{- if .Values.controller.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{- end }}
spec:
  selector:
    matchLabels: {{- include "scalws.controllerSelector" . | nindent 6 }}
  endpoints:
  - port: metrics
    interval: {{ .Values.serviceMonitor.interval }}
    {{- include "scalws.fields" (list 4 (pick .Values.serviceMonitor "metricRelabelings" "relabelings" "scrapeTimeout")) }}
---
{{ end -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "scalws.proxies" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{- end }}
spec:
  selector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
  # The agent also exposes the metrics of scalwsd. The labels match those that the controller uses for a proxy.
  podMetricsEndpoints:
  - port: metrics
    interval: {{ .Values.serviceMonitor.interval }}
    relabelings:
    - {action: replace, targetLabel: fleet, replacement: {{ .Release.Namespace }}/{{ .Values.fleet.name }}}
    - {action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_node_name]}
    {{- include "scalws.items" (list 4 .Values.serviceMonitor.relabelings) }}
    {{- include "scalws.fields" (list 4 (pick .Values.serviceMonitor "metricRelabelings" "scrapeTimeout")) }}
{{- if .Values.gatewayFleets.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "scalws.perGateway" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{- end }}
spec:
  namespaceSelector: {{ with .Values.gatewayFleets.namespaces }}{matchNames: {{ toJson . }}}{{ else }}{any: true}{{ end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: {{ include "scalws.instance" . }}
      app.kubernetes.io/component: gateway-proxy
  podMetricsEndpoints:
  - port: metrics
    interval: {{ .Values.serviceMonitor.interval }}
    relabelings:
    # The controller calls the fleet NAMESPACE/gateway_NAME_HASH.
    - action: replace
      targetLabel: fleet
      sourceLabels:
      - __meta_kubernetes_namespace
      - __meta_kubernetes_pod_label_gateway_networking_k8s_io_gateway_name
      - __meta_kubernetes_pod_label_scalws_io_gateway_fleet
      regex: (.+);(.+);.*-(.+)
      replacement: ${1}/gateway_${2}_${3}
    - {action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_node_name]}
    {{- include "scalws.items" (list 4 .Values.serviceMonitor.relabelings) }}
    {{- include "scalws.fields" (list 4 (pick .Values.serviceMonitor "scrapeTimeout")) }}
    # A tenant can give any pod these labels. It must not be able to silence an alert with a controller's metrics.
    metricRelabelings:
    - {action: drop, sourceLabels: [__name__], regex: scalws_controller_.*}
    {{- include "scalws.items" (list 4 .Values.serviceMonitor.metricRelabelings) }}
{{- end }}
{{- end }}
