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
  # A proxy with 500 routes has about 17,000 series.
  sampleLimit: 20000
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: {{ include "scalws.instance" . }}
      app.kubernetes.io/component: gateway-proxy
  podMetricsEndpoints:
  - port: metrics
    interval: {{ .Values.serviceMonitor.interval }}
    relabelings:
    # A tenant can give any pod these labels. A target without a `fleet` label could export the series of any fleet.
    - action: keep
      sourceLabels:
      - __meta_kubernetes_pod_label_gateway_networking_k8s_io_gateway_name
      - __meta_kubernetes_pod_label_scalws_io_gateway_fleet
      regex: .+;.*-.+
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
    metricRelabelings:
    - {action: keep, sourceLabels: [__name__], regex: (scalwsd|scalws_agent)_.*}
    # Keeps the series of routes only if they are in the pod's namespace, so that no tenant can speak for another.
    - {action: replace, sourceLabels: [namespace], targetLabel: __tmp_owner}
    - {action: replace, sourceLabels: [route_namespace], regex: "([^_].*)", targetLabel: __tmp_owner}
    {{- with .Values.serviceMonitor.trustedNamespaces }}
    - {action: replace, sourceLabels: [namespace], regex: "({{ join "|" . }})", targetLabel: __tmp_owner}
    {{- end }}
    - {action: keepequal, sourceLabels: [namespace], targetLabel: __tmp_owner}
    - {action: labeldrop, regex: __tmp_owner}
    {{- include "scalws.items" (list 4 .Values.serviceMonitor.metricRelabelings) }}
{{- end }}
{{- end }}
