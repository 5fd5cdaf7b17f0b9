{{- if and .Values.controller.enabled .Values.webhook.enabled -}}
{{- $service := printf "%s-webhook" (include "scalws.name" .) -}}
{{- $name := printf "%s-%s" .Release.Namespace $service -}}
{{- $namespaces := include "scalws.watchedNamespaces" . | fromJsonArray -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $service }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  selector: {{- include "scalws.controllerSelector" . | nindent 4 }}
  ports:
  - {name: https, port: 443, targetPort: webhook}
---
# caBundle and service.path are left to the controllers, so that applying this object again does not reset them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
webhooks:
{{- range .Values.controller.ingress | ternary (list "fleets" "ingresses") (list "fleets") }}
- name: {{ . }}.validate.scalws.io
  admissionReviewVersions: [v1]
  clientConfig:
    service: {namespace: {{ quote $.Release.Namespace }}, name: {{ $service }}, port: 443}
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: {{ $.Values.webhook.timeoutSeconds }}
  {{- if eq . "ingresses" }}
  rules:
  - {apiGroups: [networking.k8s.io], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [ingresses], scope: Namespaced}
  {{- else }}
  rules:
  - {apiGroups: [scalws.io], apiVersions: [v1alpha1], operations: [CREATE, UPDATE], resources: [proxyfleets, proxyfleettemplates, routepolicies], scope: Namespaced}
  {{- end }}
  {{- if or $namespaces (eq . "fleets") }}
  matchConditions:
  {{- end }}
  {{- with $namespaces }}
  # AKS edits every namespaceSelector. If the chart set one, the next server-side apply would conflict.
  - name: watched-namespace
    expression: >-
      request.namespace in {{ toJson . }}
  {{- end }}
  {{- if eq . "fleets" }}
  # An upgrade applies the new settings of a release while its old controllers, which may not know them, still run.
  - name: same-release
    expression: >-
      object.metadata.?labels[?"app.kubernetes.io/name"].orValue("") != "scalws" ||
      object.metadata.?labels[?"app.kubernetes.io/version"].orValue("") == {{ quote $.Chart.AppVersion }} &&
      (oldObject == null || oldObject.metadata.?labels[?"app.kubernetes.io/version"].orValue("") == {{ quote $.Chart.AppVersion }})
  {{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
rules:
# Publishes the CA bundle and the token. The admission policy of the same name denies any other change.
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingwebhookconfigurations]
  resourceNames: [{{ $name }}]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ include "scalws.name" . }}-controller, namespace: {{ .Release.Namespace }}}
---
# Otherwise a stolen token could have every write in the cluster sent to its holder, or denied.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints: {{- include "scalws.matchDefaults" . | nindent 4 }}
    resourceRules:
    - {apiGroups: [admissionregistration.k8s.io], apiVersions: ["*"], operations: [UPDATE], resources: [validatingwebhookconfigurations], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "scalws.name" . }}-controller"
  variables:
  - {name: new, expression: 'dyn(object).?webhooks.orValue([])'}
  - {name: old, expression: 'dyn(oldObject).?webhooks.orValue([])'}
  validations:
  - message: the controller may change only caBundle and service.path
    expression: >-
      ["labels", "annotations", "finalizers", "ownerReferences"].all(key, dyn(object).metadata[?key] == dyn(oldObject).metadata[?key]) &&
      size(variables.new) == size(variables.old) && variables.new.all(new, variables.old.exists(old,
        size(new) == size(old) && new.all(key, key == "clientConfig" || new[?key] == old[?key]) &&
        ["namespace", "name", "port"].all(key, new.clientConfig.?service[?key] == old.clientConfig.?service[?key]) &&
        new.clientConfig.?url == old.clientConfig.?url))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
