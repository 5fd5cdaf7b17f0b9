{{/* spec.settings of the ProxyFleet, in JSON. */}}
{{- define "scalws.settings" -}}
{{- /* Redirects must use the ports that clients connect to, not the container ports. */ -}}
{{- $publicPorts := .Values.fleet.service.ports -}}
{{- with and (eq .Values.fleet.service.type "ClusterIP") .Values.fleet -}}
{{- if .hostNetwork }}{{ $publicPorts = .ports }}{{ else if .hostPort.enabled }}{{ $publicPorts = .hostPort.ports }}{{ end -}}
{{- end -}}
{{- mergeOverwrite (dict "publicPorts" (deepCopy $publicPorts)) (.Values.fleet.settings | default dict) | toJson -}}
{{- end -}}

{{/* Takes (list PATH SETTINGS). Fails if the controller would ignore tls.http3. */}}
{{- define "scalws.checkHTTP3" -}}
{{- $path := first . -}}
{{- $settings := last . | default dict -}}
{{- if ($settings.tls).http3 -}}
  {{- if $settings.proxyProtocolSourceRanges -}}
    {{- fail (printf "%s.tls.http3 is true, but QUIC has no PROXY protocol header; remove either it or %s.proxyProtocolSourceRanges" $path $path) -}}
  {{- end -}}
  {{- if and $settings.tls.versions (not (has "TLSv1.3" $settings.tls.versions)) -}}
    {{- fail (printf "%s.tls.http3 is true, but QUIC needs TLS 1.3; add TLSv1.3 to %s.tls.versions" $path $path) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The ports on which the fleet serves HTTP/3, as a map in JSON from the container port to the public port. */}}
{{- define "scalws.http3Ports" -}}
{{- $settings := include "scalws.settings" . | fromJson -}}
{{- $ports := dict -}}
{{- if ($settings.tls).http3 -}}
  {{- $main := dict "port" $settings.publicPorts.https "containerPort" .Values.fleet.ports.https "protocol" "HTTPS" -}}
  {{- $offloaded := $settings.tls.offloadedPorts | default list | toStrings -}}
  {{- range prepend (.Values.fleet.extraPorts | default list) $main -}}
    {{- if and (eq .protocol "HTTPS") (not (has (toString .port) $offloaded)) -}}
      {{- $_ := set $ports (.containerPort | default .port | toString) .port -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $ports -}}
{{- end -}}

{{/*
Takes (list ROOT SERVICE), and is "true" if Helm updates the existing SERVICE with a client-side merge: always in Helm 3, and in
Helm 4 for a release that Helm 3 has installed.
*/}}
{{- define "scalws.isMergedOnClient" -}}
{{- $live := last . -}}
{{- $isApplied := false -}}
{{- range $live.metadata.managedFields -}}
  {{- if and (eq .operation "Apply") (hasKey (get .fieldsV1 "f:spec" | default dict) "f:selector") }}{{ $isApplied = true }}{{ end -}}
{{- end -}}
{{- or (not $isApplied) (hasPrefix "v3." (first .).Capabilities.HelmVersion.Version) -}}
{{- end -}}

{{/*
Takes (list ROOT NAME PORTS HTTP3), where PORTS are the other ports of the Service NAME and HTTP3 is like "scalws.http3Ports". Returns the
UDP ports for HTTP/3 as a list in JSON.

A client-side merge identifies a port by its number alone. Adding UDP 443 would overwrite TCP 443, and removing it, also in a rollback,
would reset the targetPort of TCP 443. So with such a merge, the chart keeps a UDP port that it has installed, and asks the user to add a
new one.
*/}}
{{- define "scalws.http3ServicePorts" -}}
{{- $root := first . -}}
{{- $serviceName := index . 1 -}}
{{- $http3 := last . -}}
{{- $live := lookup "v1" "Service" $root.Release.Namespace $serviceName -}}
{{- $isMerged := and (not (empty $live)) (eq (include "scalws.isMergedOnClient" (list $root $live)) "true") -}}
{{- $liveNames := list -}}
{{- $liveNumbers := list -}}
{{- range ($live.spec).ports -}}
  {{- $liveNames = append $liveNames .name -}}
  {{- $liveNumbers = append $liveNumbers (int .port) -}}
{{- end -}}

{{- $ports := list -}}
{{- $patch := list -}}
{{- range index . 2 -}}
  {{- if eq (toString .protocol) "UDP" }}{{ continue }}{{ end -}}
  {{- $port := dict "name" (printf "http3-%d" (int .port)) "port" .port "targetPort" .targetPort "protocol" "UDP" -}}
  {{- with .nodePort }}{{ $_ := set $port "nodePort" . }}{{ end -}}
  {{- $added := merge (dict "name" (print "added-" $port.name)) $port -}}
  {{- $isNeeded := and (hasKey $http3 (toString .targetPort)) (not (has $added.name $liveNames)) -}}
  {{- $isRendered := $isNeeded -}}
  {{- if $isMerged }}{{ $isRendered = has $port.name $liveNames }}{{ end -}}
  {{- if $isRendered -}}
    {{- $ports = append $ports $port -}}
  {{- else if and $isNeeded (has (int .port) $liveNumbers) -}}
    {{- $patch = append $patch (dict "op" "add" "path" "/spec/ports/-" "value" $added) -}}
  {{- end -}}
{{- end -}}

{{- with $patch -}}
  {{- $command := printf "kubectl patch service %s --namespace=%s --type=json --patch='%s'" $serviceName $root.Release.Namespace (toJson .) -}}
  {{- fail (printf "fleet.settings.tls.http3 needs a UDP port in Service %s, but Helm's client-side merge would replace the TCP port with it; run this command, and then upgrade again:\n%s\n" $serviceName $command) -}}
{{- end -}}
{{- toJson $ports -}}
{{- end -}}
