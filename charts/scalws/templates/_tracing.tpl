{{/*
Adds the `tracing` values to extraEnv, extraVolumes and extraVolumeMounts of VALUES, which it modifies. Takes (list ROOT VALUES
COMPONENT). A variable that extraEnv already sets is kept. References are optional, so that a missing object stops no pod.
*/}}
{{- define "scalws.addTracing" -}}
{{- $tracing := (first .).Values.tracing -}}
{{- $values := index . 1 -}}
{{- /* Users with pods/exec in a Gateway's namespace could read the credentials. */ -}}
{{- $isExcluded := and (eq (last .) "gateway-proxy") (or $tracing.headers.secretName $tracing.clientCertificate.secretName) -}}
{{- if and $tracing.endpoint (not $isExcluded) -}}
  {{- if and $tracing.ca.secretName $tracing.ca.configMapName -}}
    {{- fail "tracing.ca has both secretName and configMapName; remove one" -}}
  {{- end -}}
  {{- $attributes := list -}}
  {{- range $key, $value := $tracing.resourceAttributes -}}
    {{- $attributes = append $attributes (printf "%s=%s" $key (urlquery $value | replace "+" "%20")) -}}
  {{- end -}}
  {{- $env := dict
    "OTEL_EXPORTER_OTLP_ENDPOINT" $tracing.endpoint
    "OTEL_EXPORTER_OTLP_PROTOCOL" $tracing.protocol
    "OTEL_TRACES_SAMPLER" $tracing.sampler
    "OTEL_TRACES_SAMPLER_ARG" (toString $tracing.sampleRatio)
    "OTEL_SERVICE_NAME" (eq (last .) "controller" | ternary "" $tracing.serviceName)
    "OTEL_RESOURCE_ATTRIBUTES" (join "," $attributes) -}}
  {{- $sources := list -}}
  {{- with coalesce $tracing.ca.secretName $tracing.ca.configMapName -}}
    {{- $source := dict "name" . "optional" true "items" (list (dict "key" $tracing.ca.key "path" "ca.crt")) -}}
    {{- $sources = append $sources (dict (empty $tracing.ca.secretName | ternary "configMap" "secret") $source) -}}
    {{- $_ := set $env "OTEL_EXPORTER_OTLP_CERTIFICATE" "/etc/scalws/tracing/ca.crt" -}}
  {{- end -}}
  {{- with $tracing.clientCertificate.secretName -}}
    {{- $items := list (dict "key" "tls.crt" "path" "tls.crt") (dict "key" "tls.key" "path" "tls.key") -}}
    {{- $sources = append $sources (dict "secret" (dict "name" . "optional" true "items" $items)) -}}
    {{- $_ := set $env "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE" "/etc/scalws/tracing/tls.crt" -}}
    {{- $_ := set $env "OTEL_EXPORTER_OTLP_CLIENT_KEY" "/etc/scalws/tracing/tls.key" -}}
  {{- end -}}
  {{- with $tracing.headers.secretName -}}
    {{- $_ := set $env "OTEL_EXPORTER_OTLP_HEADERS" (dict "secretKeyRef" (dict "name" . "key" $tracing.headers.key "optional" true)) -}}
  {{- end -}}
  {{- $extraEnv := $values.extraEnv | default list -}}
  {{- range $extraEnv }}{{ $_ := unset $env .name }}{{ end -}}
  {{- range $name, $value := $env -}}
    {{- with $value }}{{ $extraEnv = append $extraEnv (dict "name" $name (kindIs "map" . | ternary "valueFrom" "value") .) }}{{ end -}}
  {{- end -}}
  {{- $_ := set $values "extraEnv" $extraEnv -}}
  {{- with $sources -}}
    {{- if not (hasPrefix "https://" $tracing.endpoint) -}}
      {{- fail (printf "tracing.endpoint is %s, but tracing.ca and tracing.clientCertificate need https://" $tracing.endpoint) -}}
    {{- end -}}
    {{- $_ := set $values "extraVolumes" (append ($values.extraVolumes | default list) (dict "name" "tracing" "projected" (dict "sources" .))) -}}
    {{- $mount := dict "name" "tracing" "mountPath" "/etc/scalws/tracing" "readOnly" true -}}
    {{- $_ := set $values "extraVolumeMounts" (append ($values.extraVolumeMounts | default list) $mount) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
