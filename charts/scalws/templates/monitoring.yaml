{{- if .Values.serviceMonitor.enabled -}}
{{- if .Values.controller.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{- end }}
spec:
  selector:
    matchLabels: {{- include "scalws.controllerSelector" . | nindent 6 }}
  endpoints:
  - {port: metrics, interval: {{ .Values.serviceMonitor.interval }}}
---
{{ end -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "scalws.proxies" . }}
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
{{- end }}
