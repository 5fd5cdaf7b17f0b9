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
