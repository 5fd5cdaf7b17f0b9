{{- $acme := .Values.acme -}}
{{- if and (not .Values.controller.enabled) (or $acme.directory $acme.domains) -}}
{{- fail "acme has no effect without controller.enabled; set it in the release of the controllers, which covers every fleet" -}}
{{- end -}}
{{- if and $acme.acceptTerms (not $acme.directory) -}}
{{- fail "acme.acceptTerms requires acme.directory; set it to the directory URL of a CA, or unset both to switch ACME off" -}}
{{- end -}}
{{- if $acme.directory -}}
{{- if not $acme.acceptTerms -}}
{{- fail "acme.directory requires acme.acceptTerms=true, which accepts the CA's terms of service" -}}
{{- end -}}
{{- if ne (empty $acme.externalAccount.keyId) (empty $acme.externalAccount.secretName) -}}
{{- fail "acme.externalAccount needs both keyId and secretName, or neither" -}}
{{- end -}}
{{- if contains "PRIVATE KEY" $acme.caBundle -}}
{{- fail "acme.caBundle contains a private key, which would be published in a ConfigMap; pass only certificates" -}}
{{- end -}}
{{- $store := include "scalws.acmeNamespace" . -}}
{{- if has $store (concat (list .Release.Namespace) .Values.controller.watchNamespaces .Values.gatewayFleets.namespaces (keys ($acme.domains | default dict))) -}}
{{- fail (printf "acme.namespace is %s, which the release or a tenant uses; choose a namespace that holds nothing else" $store) -}}
{{- end -}}
{{- $controller := printf "%s-controller" (include "scalws.name" .) -}}
{{- $policy := printf "%s-%s-acme" .Release.Namespace (include "scalws.name" .) -}}
{{- if $acme.createNamespace }}
# Kept at uninstall: ordering every certificate again could exceed the CA's rate limits.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote $store }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
---
{{- end }}
# A test checks that these rules match docs/reference/acme-rights.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $controller }}
  namespace: {{ quote $store }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $controller }}
  namespace: {{ quote $store }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $controller }}}
subjects:
- {kind: ServiceAccount, name: {{ $controller }}, namespace: {{ .Release.Namespace }}}
---
# Restricts that Role to the controllers' own Secrets, even if their token is stolen or the namespace is shared by mistake.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints: {{- include "scalws.matchDefaults" . | nindent 4 }}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [secrets], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ $controller }}"
  - name: store
    expression: request.namespace == "{{ $store }}"
  validations:
  # Kubernetes would fill a Secret of type service-account-token with the token of any account in the namespace.
  - message: a Secret in the ACME store must have the type Opaque and the label scalws.io/acme
    expression: >-
      [object, oldObject].all(secret, secret == null || secret.type == "Opaque" && "scalws.io/acme" in secret.metadata.?labels.orValue({}))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- with $acme.caBundle }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "scalws.name" $ }}-acme-ca
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
data:
  ca.crt: {{ quote . }}
{{- end }}
{{- end }}
