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

{{/*
The API server's defaults for the matchConstraints of a policy. They are written out, like the scope of each rule, because the field
is atomic: with server-side apply, Argo CD would report the stored policy as different.
*/}}
{{- define "scalws.matchDefaults" -}}
matchPolicy: Equivalent
namespaceSelector: {}
objectSelector: {}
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
Changes a part of a pod spec in place, as the API server does: it adds defaults and omits zero values. Takes (list FIELD VALUE DEFAULTS),
where FIELD is the name under which VALUE appears. A default that is missing here makes the policy deny the Deployment.
*/}}
{{- define "scalws.normalize" -}}
{{- $field := first . -}}
{{- $object := index . 1 -}}
{{- if kindIs "slice" $object -}}
  {{- range $object }}{{ include "scalws.normalize" (list $field . (last $)) }}{{ end -}}
{{- else if and (kindIs "map" $object) (not (has $field (list "nodeSelector" "matchLabels" "volumeAttributes"))) -}}
  {{- range $key, $value := $object -}}
    {{- $isZero := and (not $value) (has $key (list "initialDelaySeconds" "hostPort" "stdin" "tty" "readOnly")) (ne $field "csi") -}}
    {{- if or $isZero (eq (toJson $value) `""` "null" "[]") -}}
      {{- $_ := unset $object $key -}}
    {{- else if and (eq $key "cpu") (regexMatch "^[0-9.]+m?$" (toString $value)) -}}
      {{- $millis := toString $value | hasSuffix "m" | ternary 1 1000 | mulf (toString $value | trimSuffix "m") | int -}}
      {{- $_ := set $object $key (mod $millis 1000 | eq 0 | ternary (div $millis 1000 | toString) (print $millis "m")) -}}
    {{- else if and (has $key (list "sizeLimit" "memory" "ephemeral-storage" "divisor")) (regexMatch "^[0-9]+[KMG]i$" (toString $value)) -}}
      {{- $_ := set $object $key (include "scalws.canonicalSize" $value) -}}
    {{- else -}}
      {{- include "scalws.normalize" (list $key $value (last $)) -}}
    {{- end -}}
  {{- end -}}
  {{- range $key, $value := get (last $) $field | default dict -}}
    {{- if not (hasKey $object $key) }}{{ $_ := set $object $key $value }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The defaults of core/v1 by field. */}}
{{- define "scalws.defaults" -}}
spec: {restartPolicy: Always, dnsPolicy: ClusterFirst, schedulerName: default-scheduler}
containers: &container {terminationMessagePath: /dev/termination-log, terminationMessagePolicy: File, resources: {}}
initContainers: *container
ports: {protocol: TCP}
fieldRef: {apiVersion: v1}
resourceFieldRef: {divisor: "0"}
livenessProbe: &probe {timeoutSeconds: 1, periodSeconds: 10, successThreshold: 1, failureThreshold: 3}
readinessProbe: *probe
startupProbe: *probe
httpGet: {path: /, scheme: HTTP}
grpc: {service: ""}
hostPath: {type: ""}
serviceAccountToken: {expirationSeconds: 3600}
{{- end -}}

{{/*
The pod template of a Gateway as admission sees it, in JSON: with the fields that the controller fills in and the defaults of the
API server. $NAME stands for the name of the Deployment.
*/}}
{{- define "scalws.admittedPod" -}}
{{- $pod := include "scalws.pod" (dict "root" . "shared" false) | fromYaml -}}
{{- include "scalws.normalize" (list "spec" $pod.spec (include "scalws.defaults" . | fromYaml)) -}}
{{- $_ := merge $pod.spec (dict "serviceAccountName" "$NAME" "serviceAccount" "$NAME") -}}
{{- range $pod.spec.topologySpreadConstraints -}}
  {{- $_ = set . "labelSelector" (dict "matchLabels" (dict "scalws.io/gateway-fleet" "$NAME")) -}}
{{- end -}}
{{- range $pod.spec.volumes -}}
  {{- if eq .name "ca-bundle" }}{{ $_ = set .configMap "name" "$NAME" }}{{ end -}}
  {{- with coalesce .configMap .secret .projected .downwardAPI }}{{ $_ = merge . (dict "defaultMode" 420) }}{{ end -}}
{{- end -}}
{{- range concat $pod.spec.containers ($pod.spec.initContainers | default list) -}}
  {{- $isPinned := and (regexMatch "[:@][^/]+$" .image) (not (regexMatch ":latest(@|$)" .image)) -}}
  {{- $_ = merge . (dict "imagePullPolicy" ($isPinned | ternary "IfNotPresent" "Always")) -}}
{{- end -}}
{{- range $pod.spec.containers }}{{ $_ = unset . "resources" }}{{ end -}}
{{- toJson $pod -}}
{{- end -}}
