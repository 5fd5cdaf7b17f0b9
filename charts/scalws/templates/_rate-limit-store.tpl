{{/*
Adds fleet.rateLimitStore to extraEnv, extraVolumes and extraVolumeMounts of FLEET, which it modifies. Takes (list ROOT FLEET).
References are optional, so that a missing Secret stops no pod.
*/}}
{{- define "scalws.addRateLimitStore" -}}
{{- $fleet := last . -}}
{{- $store := $fleet.rateLimitStore | default dict -}}
{{- if $store.url -}}
  {{- if and $store.ca.secretName (not (hasPrefix "rediss://" $store.url)) -}}
    {{- fail (printf "fleet.rateLimitStore.url is %s, but fleet.rateLimitStore.ca needs rediss://" $store.url) -}}
  {{- end -}}
  {{- $env := list
    (dict "name" "SCALWS_FLEET" "value" (printf "%s/%s" (first .).Release.Namespace $fleet.name))
    (dict "name" "SCALWS_RATE_LIMIT_STORE" "value" $store.url)
    (dict "name" "SCALWS_RATE_LIMIT_TIMEOUT" "value" (printf "%dms" (int $store.timeoutMilliseconds))) -}}
  {{- $sources := list -}}
  {{- range $file, $reference := pick $store "ca" "password" -}}
    {{- with $reference.secretName -}}
      {{- $sources = append $sources (dict "secret" (dict "name" . "optional" true "items" (list (dict "key" $reference.key "path" $file)))) -}}
      {{- $env = append $env (dict "name" (printf "SCALWS_RATE_LIMIT_%s_FILE" (upper $file)) "value" (print "/etc/scalws/rate-limit-store/" $file)) -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set $fleet "extraEnv" (concat $env ($fleet.extraEnv | default list)) -}}
  {{- with $sources -}}
    {{- $_ := set $fleet "extraVolumes" (append ($fleet.extraVolumes | default list) (dict "name" "rate-limit-store" "projected" (dict "sources" .))) -}}
    {{- $mount := dict "name" "rate-limit-store" "mountPath" "/etc/scalws/rate-limit-store" "readOnly" true -}}
    {{- $_ := set $fleet "extraVolumeMounts" (append ($fleet.extraVolumeMounts | default list) $mount) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
