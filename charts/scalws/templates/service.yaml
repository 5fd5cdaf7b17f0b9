{{- $main := .Values.fleet.service -}}
{{- $name := include "scalws.proxies" . -}}
{{- $services := dict $name $main -}}
{{- with include "scalws.internalService" (list "fleet.service" $main) | fromJson -}}
  {{- $_ := set $services (printf "%s-internal" (trunc 54 $name | trimSuffix "-")) . -}}
{{- end -}}
{{- range $serviceName, $service := $services }}
{{- $hasNodePorts := ne .type "ClusterIP" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $serviceName }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
    app.kubernetes.io/component: proxy
    {{- include "scalws.items" (list 4 .labels) }}
  {{- include "scalws.fields" (list 2 (pick . "annotations")) }}
spec:
  type: {{ .type }}
  {{- if or $hasNodePorts .externalIPs }}
  externalTrafficPolicy: {{ .externalTrafficPolicy }}
  {{- end }}
  {{- include "scalws.fields" (list 2 (pick . "externalIPs" "ipFamilies" "ipFamilyPolicy")) }}
  {{- if eq .type "LoadBalancer" }}
  {{- include "scalws.fields" (list 2 (pick . "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges")) }}
  {{- else if .loadBalancerSourceRanges }}
  {{- fail (printf "fleet.service.loadBalancerSourceRanges has no effect on the type %s; remove it" .type) }}
  {{- end }}
  selector: {{- include "scalws.proxySelector" $ | nindent 4 }}
  ports:
  {{- range $scheme, $port := .ports }}
  - {name: {{ $scheme }}, port: {{ $port }}, targetPort: {{ get $service.targetPorts $scheme }}
    {{- with and $hasNodePorts (get ($service.nodePorts | default dict) $scheme) }}, nodePort: {{ . }}{{ end }}}
  {{- end }}
  {{- /* By number: a named port would be part of the pod template, so a change would replace the pods. */}}
  {{- range $.Values.fleet.extraPorts }}
  - {name: {{ lower .protocol }}-{{ .port }}, port: {{ .port }}, targetPort: {{ .containerPort | default .port }}
    {{- if eq .protocol "UDP" }}, protocol: UDP{{ end }}
    {{- with and $hasNodePorts (eq $serviceName $name) .nodePort }}, nodePort: {{ . }}{{ end }}}
  {{- end }}
{{- end }}
