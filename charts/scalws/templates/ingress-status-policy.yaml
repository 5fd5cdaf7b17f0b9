{{- if and .Values.controller.enabled .Values.controller.ingress -}}
{{- $name := printf "%s-%s-ingress-status" .Release.Namespace (include "scalws.name" .) -}}
# Unlike that of a custom resource, the status subresource of an Ingress accepts changes to metadata. Without this policy, a stolen
# token could edit the annotations of any Ingress, or have it deleted through an owner reference.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints: {{- include "scalws.matchDefaults" . | nindent 4 }}
    resourceRules:
    - {apiGroups: [networking.k8s.io], apiVersions: ["*"], operations: [UPDATE], resources: [ingresses/status], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "scalws.name" . }}-controller"
  validations:
  - message: the controller may change only the status of an Ingress
    expression: >-
      ["labels", "annotations", "finalizers", "ownerReferences"].all(key, dyn(object).metadata[?key] == dyn(oldObject).metadata[?key])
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
