{{- if .Values.prometheusRule.enabled -}}
{{- if not .Values.controller.enabled }}{{ fail "prometheusRule.enabled requires controller.enabled; the rules of that release cover every fleet" }}{{ end -}}
{{- $group := first (.Files.Get "monitoring/alerts.yaml" | fromYaml).groups -}}
{{- $unknown := .Values.prometheusRule.excludedAlerts -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "scalws.name" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{- end }}
spec:
  groups:
  - name: {{ $group.name }}
    rules:
    {{- range $group.rules }}
    {{- with .annotations }}{{ $_ := set . "runbook_url" (print $.Values.prometheusRule.runbookPrefix .runbook_url) }}{{ end }}
    {{- if not (has .alert $.Values.prometheusRule.excludedAlerts) }}{{ list . | toYaml | nindent 4 }}{{ end }}
    {{- $unknown = without $unknown .alert }}
    {{- end }}
{{- with $unknown }}{{ fail (printf "prometheusRule.excludedAlerts: %v is not an alert in monitoring/alerts.yaml" .) }}{{ end }}
{{- end }}
