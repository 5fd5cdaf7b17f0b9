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
  namespace: {{ quote $.Release.Namespace }}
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
  {{- /* By number: running proxies change their ports with the ProxyFleet, but a port name changes only in new pods. */}}
  {{- range $scheme, $port := .ports }}
  {{- $target := get $service.targetPorts $scheme }}
  - {name: {{ $scheme }}, port: {{ $port }}, targetPort: {{ get $.Values.fleet.ports (toString $target) | default $target }}
    {{- with and $hasNodePorts (get ($service.nodePorts | default dict) $scheme) }}, nodePort: {{ . }}{{ end }}}
  {{- end }}
  {{- range $.Values.fleet.extraPorts }}
  - {name: {{ lower .protocol }}-{{ .port }}, port: {{ .port }}, targetPort: {{ .containerPort | default .port }}
    {{- if eq .protocol "UDP" }}, protocol: UDP{{ end }}
    {{- with and $hasNodePorts (eq $serviceName $name) .nodePort }}, nodePort: {{ . }}{{ end }}}
  {{- end }}
{{- end }}
