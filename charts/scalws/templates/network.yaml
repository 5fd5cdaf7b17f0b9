{{- if .Values.networkPolicies.enabled -}}
{{- if .Values.controller.enabled -}}
# Controllers accept agents, which authenticate themselves, probes and scrapes. Egress is unrestricted because a NetworkPolicy
# cannot select the API server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "scalws.controllerSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: enrollment}, {port: push}]
    {{- include "scalws.fields" (list 4 (dict "from" .Values.networkPolicies.agentsFrom)) }}
  - ports: [{port: metrics}]
    {{- with .Values.networkPolicies.metricsFrom }}
    from: {{- toYaml . | nindent 4 }}
    # Followers probe the leader.
    - podSelector:
        matchLabels: {{- include "scalws.controllerSelector" $ | nindent 10 }}
    {{- end }}
  {{- if .Values.tenantAPI.enabled }}
  - ports: [{port: tenants}]
    {{- include "scalws.fields" (list 4 (dict "from" .Values.tenantAPI.from)) }}
  {{- end }}
  {{- if .Values.webhook.enabled }}
  - ports: [{port: webhook}]
    {{- include "scalws.fields" (list 4 (dict "from" .Values.webhook.from)) }}
  {{- end }}
---
{{ end -}}
# Proxies accept requests, probes and scrapes. Egress is unrestricted because backends can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "scalws.proxies" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: {{ .Values.fleet.ports.http }}}, {port: {{ .Values.fleet.ports.https }}}
    {{- range .Values.fleet.extraPorts }}, {port: {{ .containerPort | default .port }}{{ if eq .protocol "UDP" }}, protocol: UDP{{ end }}}{{ end }}
    {{- range $port, $_ := include "scalws.http3Ports" . | fromJson }}, {port: {{ $port }}, protocol: UDP}{{ end }}]
    {{- include "scalws.fields" (list 4 (dict "from" .Values.networkPolicies.clientsFrom)) }}
  - ports: [{port: metrics}, {port: 9447}]
    {{- include "scalws.fields" (list 4 (dict "from" .Values.networkPolicies.metricsFrom)) }}
{{- end }}
