{{/* A value as a CEL literal. Elements are wrapped in dyn(), because CEL requires them to have the same type. */}}
{{- define "scalws.cel" -}}
{{- $elements := list -}}
{{- if kindIs "map" . -}}
  {{- range $key, $value := . }}{{ $elements = printf "%q: dyn(%s)" $key (include "scalws.cel" $value) | append $elements }}{{ end -}}
  {{- join ", " $elements | printf "{%s}" -}}
{{- else if kindIs "slice" . -}}
  {{- range . }}{{ $elements = include "scalws.cel" . | printf "dyn(%s)" | append $elements }}{{ end -}}
  {{- join ", " $elements | printf "[%s]" -}}
{{- else -}}
  {{- toJson . | replace `"$NAME"` "variables.name" -}}
{{- end -}}
{{- end -}}

{{/* A CEL condition: whether `key` matches a list in the format of gatewayFleets.limits.labels. */}}
{{- define "scalws.isAllowedKey" -}}
{{- $conditions := list -}}
{{- range . -}}
  {{- if eq . "*" -}}
    {{- $conditions = append $conditions `!key.matches("^([^/]*[.])?(kubernetes|k8s)[.]io/")` -}}
  {{- else if hasSuffix "*" . -}}
    {{- $conditions = trimSuffix "*" . | printf "key.startsWith(%q)" | append $conditions -}}
  {{- else -}}
    {{- $conditions = printf "key == %q" . | append $conditions -}}
  {{- end -}}
{{- end -}}
{{- join " || " $conditions | default "false" -}}
{{- end -}}

{{/* A quantity in Ki, Mi or Gi in its canonical form, which has the largest possible unit. */}}
{{- define "scalws.canonicalSize" -}}
{{- $number := regexFind "^[0-9]+" . | atoi -}}
{{- $unit := regexFind ".i$" . -}}
{{- range $step := list "Ki Mi" "Mi Gi" "Gi Ti" -}}
  {{- if and (hasPrefix $unit $step) (eq (mod $number 1024) 0) }}{{ $number = div $number 1024 }}{{ $unit = substr 3 5 $step }}{{ end -}}
{{- end -}}
{{- $number }}{{ if $number }}{{ $unit }}{{ end -}}
{{- end -}}

{{/*
The pod template of a Gateway as admission sees it, in JSON: with the fields that the controller fills in and the defaults of the
API server. $NAME stands for the name of the Deployment.
*/}}
{{- define "scalws.admittedPod" -}}
{{- $pod := include "scalws.pod" (dict "root" . "shared" false) | fromYaml -}}
{{- $_ := merge $pod.spec (dict "serviceAccountName" "$NAME" "serviceAccount" "$NAME") -}}
{{- $_ = merge $pod.spec (dict "restartPolicy" "Always" "dnsPolicy" "ClusterFirst" "schedulerName" "default-scheduler") -}}
{{- range $pod.spec.topologySpreadConstraints -}}
  {{- $_ = set . "labelSelector" (dict "matchLabels" (dict "scalws.io/gateway-fleet" "$NAME")) -}}
{{- end -}}
{{- range $toleration := $pod.spec.tolerations -}}
  {{- range $key, $value := . }}{{ if eq (toJson $value) `""` "null" }}{{ $_ = unset $toleration $key }}{{ end }}{{ end -}}
{{- end -}}
{{- range $pod.spec.volumes -}}
  {{- with .emptyDir }}{{ $_ = include "scalws.canonicalSize" .sizeLimit | set . "sizeLimit" }}{{ end -}}
  {{- with .configMap }}{{ $_ = set . "name" "$NAME" }}{{ end -}}
  {{- with .configMap | default .projected }}{{ $_ = set . "defaultMode" 420 }}{{ end -}}
{{- end -}}
{{- range $pod.spec.containers -}}
  {{- $_ = unset . "resources" -}}
  {{- $_ = merge . (dict "terminationMessagePath" "/dev/termination-log" "terminationMessagePolicy" "File") -}}
  {{- range .ports }}{{ $_ = set . "protocol" "TCP" }}{{ end -}}
  {{- range .env }}{{ $_ = set .valueFrom.fieldRef "apiVersion" "v1" }}{{ end -}}
  {{- range list .readinessProbe .livenessProbe | compact -}}
    {{- $_ = merge . (dict "httpGet" (dict "scheme" "HTTP") "timeoutSeconds" 1 "successThreshold" 1 "failureThreshold" 3) -}}
  {{- end -}}
{{- end -}}
{{- toJson $pod -}}
{{- end -}}
