{{- if .Values.grafanaDashboard.enabled -}}
{{- if not .Values.controller.enabled }}{{ fail "grafanaDashboard.enabled requires controller.enabled; the dashboard of that release shows every fleet" }}{{ end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "scalws.name" . }}-dashboard
  namespace: {{ .Values.grafanaDashboard.namespace | default .Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.grafanaDashboard.labels }}{{ toYaml . | nindent 4 }}{{- end }}
data:
  scalws.json: {{ .Files.Get "monitoring/dashboard.json" | mustFromJson | toRawJson | quote }}
  scalws-traffic.json: {{ .Files.Get "monitoring/traffic-dashboard.json" | mustFromJson | toRawJson | quote }}
{{- end }}
