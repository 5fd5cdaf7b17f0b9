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
  {{- $ports := list }}
  {{- range $scheme, $port := .ports }}
    {{- $target := get $service.targetPorts $scheme }}
    {{- $target = get $.Values.fleet.ports (toString $target) | default $target }}
    {{- $nodePort := and $hasNodePorts (get ($service.nodePorts | default dict) $scheme) }}
    {{- $ports = append $ports (dict "name" $scheme "port" $port "targetPort" $target "nodePort" $nodePort) }}
  {{- end }}
  {{- range $.Values.fleet.extraPorts }}
    {{- $nodePort := and $hasNodePorts (eq $serviceName $name) .nodePort }}
    {{- $port := dict "name" (print (lower .protocol) "-" .port) "port" .port "targetPort" (.containerPort | default .port) "nodePort" $nodePort }}
    {{- if eq .protocol "UDP" }}{{ $_ := set $port "protocol" "UDP" }}{{ end }}
    {{- $ports = append $ports $port }}
  {{- end }}
  {{- $http3 := dict }}
  {{- if dig "http3" (dig "http3" true $main) . }}{{ $http3 = include "scalws.http3Ports" $ | fromJson }}{{ end }}
  {{- range include "scalws.http3ServicePorts" (list $ $serviceName $ports $http3) | fromJsonArray | concat $ports }}
  - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .targetPort }}
    {{- with .protocol }}, protocol: {{ . }}{{ end }}
    {{- with .nodePort }}, nodePort: {{ . }}{{ end }}}
  {{- end }}
{{- end }}
