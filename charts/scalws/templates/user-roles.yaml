{{- if and .Values.controller.enabled .Values.userRoles.enabled -}}
{{- $routes := list "httproutes" "grpcroutes" "tlsroutes" "tcproutes" "udproutes" "backendtlspolicies" -}}
{{- $write := list "create" "update" "patch" "delete" "deletecollection" -}}
{{- /* `edit` includes `view`, and `admin` includes `edit`. Nobody gets to write Gateways or fleets, which open ports and run pods. */ -}}
{{- $roles := dict
  "view" (list (list "get" "list" "watch") (list "routepolicies" "proxyfleets" "proxyfleettemplates") (concat $routes (list "gateways" "listenersets" "referencegrants")))
  "edit" (list $write (list "routepolicies") $routes)
  "admin" (list $write (list) (list "referencegrants")) -}}
{{- range $role, $access := $roles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $.Release.Namespace }}-{{ include "scalws.name" $ }}-{{ $role }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
{{- with index $access 1 }}
- {apiGroups: [scalws.io], resources: {{ toJson . }}, verbs: {{ toJson (first $access) }}}
{{- end }}
{{- /* Ingresses need ReferenceGrants too. */}}
{{- if or $.Values.controller.gatewayAPI (eq $role "admin") }}
- {apiGroups: [gateway.networking.k8s.io], resources: {{ toJson (last $access) }}, verbs: {{ toJson (first $access) }}}
{{- else if eq $role "view" }}
- {apiGroups: [gateway.networking.k8s.io], resources: [referencegrants], verbs: {{ toJson (first $access) }}}
{{- end }}
{{- end }}
{{- end }}
