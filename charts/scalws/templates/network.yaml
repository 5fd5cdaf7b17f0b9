{{- if .Values.networkPolicies.enabled -}}
{{- if .Values.controller.enabled -}}
# Controllers take agents from anywhere, who prove who they are, and probes and scrapes. They reach what they need: the API server, whose
# address a policy cannot name, and names.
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
# Proxies take requests, probes and scrapes. They reach every pod and whatever routes lead to.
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
  - ports: [{port: http}, {port: https}, {port: metrics}]
{{- end }}
