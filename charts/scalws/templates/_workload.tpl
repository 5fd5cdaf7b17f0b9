{{/* Takes (list INDENT VALUE). The entries of a list or map on new lines, or nothing if it is empty. */}}
{{- define "scalws.items" -}}
{{- with last . }}{{ toYaml . | nindent (first $) }}{{ end -}}
{{- end -}}

{{/* Takes (list INDENT MAP). The fields of the map that are not empty. */}}
{{- define "scalws.fields" -}}
{{- range $key, $value := last . }}{{ if $value }}{{ dict $key $value | toYaml | nindent (first $) }}{{ end }}{{ end -}}
{{- end -}}

{{/*
The pod fields that controllers and proxies share. Takes (list INDENT ROOT VALUES SELECTOR). SELECTOR, in YAML, completes the
topology spread constraints that have none.
*/}}
{{- define "scalws.podFields" -}}
{{- $values := index . 2 -}}
{{- $fields := pick $values "affinity" "dnsConfig" "dnsPolicy" "nodeSelector" "priorityClassName" "tolerations" "topologySpreadConstraints" | deepCopy -}}
{{- range $fields.topologySpreadConstraints -}}
  {{- if and (last $) (not .labelSelector) }}{{ $_ := set . "labelSelector" (dict "matchLabels" (last $ | fromYaml)) }}{{ end -}}
{{- end -}}
{{- $_ := set $fields "securityContext" $values.podSecurityContext -}}
{{- $_ = set $fields "initContainers" $values.extraInitContainers -}}
{{- $_ = set $fields "imagePullSecrets" (index . 1).Values.image.pullSecrets -}}
{{- include "scalws.fields" (list (first .) $fields) -}}
{{- end -}}

{{/* The end of a container's env. Takes (list INDENT LOG_LEVEL EXTRA_ENV). */}}
{{- define "scalws.env" -}}
{{- with index . 1 }}{{ include "scalws.items" (list (first $) (list (dict "name" "SCALWS_LOG" "value" .))) }}{{ end -}}
{{- include "scalws.items" (list (first .) (last .)) -}}
{{- end -}}

{{/* The spec of a PodDisruptionBudget without its selector. Takes a podDisruptionBudget value. */}}
{{- define "scalws.budget" -}}
{{- $spec := omit . "enabled" -}}
{{- if not (or (hasKey . "minAvailable") (hasKey . "maxUnavailable")) }}{{ $_ := set $spec "maxUnavailable" 1 }}{{ end -}}
{{- toYaml $spec -}}
{{- end -}}

{{/* The spec of a HorizontalPodAutoscaler without its target. Takes an autoscaling value. */}}
{{- define "scalws.autoscaler" -}}
minReplicas: {{ .minReplicas }}
maxReplicas: {{ .maxReplicas }}
metrics:
{{- range $resource, $percentage := dict "cpu" .targetCPUUtilizationPercentage "memory" .targetMemoryUtilizationPercentage }}
{{- if $percentage }}
- type: Resource
  resource:
    name: {{ $resource }}
    target: {type: Utilization, averageUtilization: {{ $percentage }}}
{{- end }}
{{- end }}
{{- include "scalws.items" (list 0 .metrics) }}
{{- include "scalws.fields" (list 0 (pick . "behavior")) }}
{{- end -}}

{{/* The values of an internal Service with those that it inherits, in JSON; empty if it is disabled. Takes (list PATH SERVICE_VALUE). */}}
{{- define "scalws.internalService" -}}
{{- $path := first . -}}
{{- $main := last . -}}
{{- $internal := dict -}}
{{- if ($main.internal).enabled -}}
  {{- $internal = pick $main "type" "externalTrafficPolicy" "ipFamilyPolicy" "ipFamilies" "ports" "targetPorts" | deepCopy -}}
  {{- $internal = omit $main.internal "enabled" | deepCopy | mergeOverwrite $internal -}}
  {{- if and (eq $internal.type "LoadBalancer") (not (or $internal.annotations $internal.loadBalancerClass)) -}}
    {{- fail (printf "%s.internal would be a public load balancer; set its annotations or loadBalancerClass" $path) -}}
  {{- end -}}
  {{- if and $main.loadBalancerSourceRanges (ne $internal.type "ClusterIP") (not $internal.loadBalancerSourceRanges) -}}
    {{- fail (printf "%s.internal would bypass %s.loadBalancerSourceRanges; set its own loadBalancerSourceRanges" $path $path) -}}
  {{- end -}}
  {{- if and $internal.loadBalancerSourceRanges (ne $internal.type "LoadBalancer") -}}
    {{- fail (printf "%s.internal.loadBalancerSourceRanges has no effect on the type %s; remove it" $path $internal.type) -}}
  {{- end -}}
{{- end -}}
{{- toJson $internal -}}
{{- end -}}
