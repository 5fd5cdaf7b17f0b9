{{- if .Values.networkPolicies.enabled -}}
{{- if .Values.controller.enabled -}}
# Controllers accept probes, scrapes and agents from anywhere; agents authenticate themselves. Egress is unrestricted because a
# NetworkPolicy cannot select the API server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "scalws.name" . }}-controller
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "scalws.controllerSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: enrollment}, {port: push}, {port: metrics}]
---
{{ end -}}
# Proxies accept requests, probes and scrapes. Egress is unrestricted because backends can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "scalws.proxies" . }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: http}, {port: https}, {port: metrics}, {port: 9447}
    {{- range .Values.fleet.extraPorts }}, {port: {{ .containerPort | default .port }}{{ if eq .protocol "UDP" }}, protocol: UDP{{ end }}}{{ end }}]
{{- end }}
