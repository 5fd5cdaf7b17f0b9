{{- if .Values.gatewayFleets.enabled -}}
{{- $values := .Values.gatewayFleets -}}
{{- $name := printf "%s-%s" .Release.Namespace (include "scalws.perGateway" .) -}}
{{- $pod := include "scalws.admittedPod" . | fromJson -}}
# Restricts the controllers to the objects that they create for Gateways, even if their token is stolen. In general, a field must have
# the value from this chart or stay unchanged, so that the controllers can still update an object that others have edited.
# The policy has no paramKind: if that CRD were missing, the API server would deny these writes to every user.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps, secrets, serviceaccounts, services]}
    - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [deployments]}
    - {apiGroups: [policy], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [poddisruptionbudgets]}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "scalws.name" . }}-controller"
  {{- if .Values.acme.directory }}
  # The ACME store has its own policy.
  - name: not-acme
    expression: request.kind.kind != "Secret" || request.namespace != "{{ include "scalws.acmeNamespace" . }}"
  {{- end }}
  variables:
  - {name: kind, expression: request.kind.kind}
  # A deletion is checked like an update that changes nothing.
  - {name: new, expression: 'request.operation == "DELETE" ? dyn(oldObject) : dyn(object)'}
  - {name: old, expression: 'request.operation == "CREATE" ? dyn({}) : dyn(oldObject)'}
  - {name: name, expression: string(variables.new.metadata.name)}
  - {name: selector, expression: '{"scalws.io/gateway-fleet": variables.name}'}
  - name: isBundle
    expression: variables.kind == "ConfigMap" && variables.name == "{{ include "scalws.name" . }}-ca-bundle"
  # The metadata of the object and of its pods, each as [new, old].
  - name: metadata
    expression: >-
      [[variables.new.metadata, variables.old.?metadata.orValue({})], [variables.new.?spec.?template.?metadata.orValue({}),
      variables.old.?spec.?template.?metadata.orValue({})]]
  - name: labels
    expression: >-
      {{ dict "app.kubernetes.io/managed-by" "scalws-controller" "scalws.io/gateway-fleet" "$NAME" | mergeOverwrite $pod.metadata.labels | include "scalws.cel" }}
  - name: serviceAnnotations
    expression: >-
      {{ include "scalws.cel" ($values.service.annotations | default dict) }}
  - name: serviceLabels
    expression: >-
      {{ include "scalws.cel" ($values.service.labels | default dict) }}
  - name: podAnnotations
    expression: >-
      {{ include "scalws.cel" ($pod.metadata.annotations | default dict) }}
  - name: pod
    expression: >-
      { {{- range $key, $value := omit $pod.spec "containers" }}
      {{ quote $key }}: dyn({{ include "scalws.cel" $value }}),
      {{- end }}}
  - name: containers
    expression: >-
      { {{- range $pod.spec.containers }}
      {{ quote .name }}: { {{- range $key, $value := . }}
        {{ quote $key }}: dyn({{ include "scalws.cel" $value }}),
        {{- end }}},
      {{- end }}}
  # The pod and each container, as [new, old, expected, the field that is exempt].
  - name: podParts
    expression: >-
      [[dyn(variables.new.spec.template.spec), dyn(variables.old.?spec.?template.?spec.orValue(variables.pod)), dyn(variables.pod), dyn("containers")]] +
      variables.new.spec.template.spec.containers.map(container, [
        dyn(container),
        dyn((variables.old.?spec.?template.?spec.?containers.orValue([]).filter(old, old.name == container.name))[?0]
          .orValue(variables.containers[?container.name].orValue({}))),
        dyn(variables.containers[?container.name].orValue({})),
        dyn("resources")])
  # Unknown fields are included, so a new Kubernetes feature is denied by default.
  - name: forbiddenFields
    expression: >-
      variables.podParts.map(part, (part[0].map(key, key) + part[2].filter(key, !(key in part[0])))
        .filter(key, key != part[3] && part[0][?key] != part[1][?key] && part[0][?key] != part[2][?key]).join(" ")).filter(keys, keys != "")
  validations:
  # Kubernetes would fill a Secret of type service-account-token with the token of any account in the namespace.
  - message: the only Secret that the controller may write is its CA
    expression: >-
      variables.kind != "Secret" || request.namespace == "{{ .Release.Namespace }}" &&
      variables.name == "{{ include "scalws.name" . }}-ca" && variables.new.type == variables.old.?type.orValue("Opaque")
  - message: the name must be gw-NAME-HASH and the controlling owner must be a Gateway
    expression: >-
      variables.kind == "Secret" || variables.isBundle ||
      variables.name.matches("^gw-([a-z0-9-]*-)?[0-9a-f]{10}$") && (request.operation == "DELETE" ||
        variables.new.metadata.?ownerReferences.orValue([]).exists(owner,
          owner.apiVersion == "gateway.networking.k8s.io/v1" && owner.kind == "Gateway" && owner.?controller.orValue(false)))
  - message: the object was not created by the controller
    expression: >-
      request.operation == "CREATE" || variables.kind == "Secret" || (variables.isBundle ?
        request.namespace == "{{ .Release.Namespace }}" ||
          variables.old.metadata.?labels[?"app.kubernetes.io/managed-by"].orValue("") == "scalws-controller" :
        variables.old.metadata.?labels[?"scalws.io/gateway-fleet"].orValue("") == variables.name ||
          "scalws.io/applied-digest" in variables.old.metadata.?annotations.orValue({}))
  - message: finalizers and owners must not be added or changed
    expression: >-
      variables.metadata.all(pair, pair[0].?finalizers == pair[1].?finalizers) && (request.operation == "CREATE" ?
        size(variables.new.metadata.?ownerReferences.orValue([])) <= 1 :
        variables.new.metadata.?ownerReferences == variables.old.metadata.?ownerReferences)
  - message: a label is not allowed by gatewayFleets.limits.labels
    expression: >-
      variables.metadata.all(pair, pair[0].?labels.orValue({}).all(key,
        pair[0].labels[?key] == pair[1].?labels[?key] || pair[0].labels[?key] == variables.labels[?key] ||
        variables.kind == "Service" && pair[0].labels[?key] == variables.serviceLabels[?key] ||
        key in ["gateway.networking.k8s.io/gateway-name", "gateway.networking.k8s.io/gateway-class-name"] ||
        !(key in variables.labels) && ({{ include "scalws.isAllowedKey" $values.limits.labels }})))
  - message: an annotation is not allowed by gatewayFleets.limits.annotations
    expression: >-
      variables.metadata.all(pair, pair[0].?annotations.orValue({}).all(key,
        pair[0].annotations[?key] == pair[1].?annotations[?key] || key.startsWith("scalws.io/") ||
        variables.kind == "Service" && pair[0].annotations[?key] == variables.serviceAnnotations[?key] ||
        variables.kind == "Deployment" && pair[0].annotations[?key] == variables.podAnnotations[?key] ||
        {{ include "scalws.isAllowedKey" $values.limits.annotations }}))
  - messageExpression: '"these fields of the pod differ from the chart: " + variables.forbiddenFields.join(" ")'
    expression: variables.kind != "Deployment" || size(variables.forbiddenFields) == 0
  - message: the selector must match only the pods of this Gateway
    expression: >-
      !(variables.kind in ["Deployment", "PodDisruptionBudget", "Service"]) ||
      variables.new.spec.?selector.orValue({}) == (variables.kind == "Service" ? dyn(variables.selector) : dyn({"matchLabels": variables.selector})) ||
      request.operation != "CREATE" && variables.new.spec.?selector == variables.old.spec.?selector
  - message: the type or class of the Service is not allowed by gatewayFleets
    expression: >-
      variables.kind != "Service" ||
      variables.new.spec.type in [string(variables.old.?spec.?type.orValue(""))] + {{ append ($values.limits.serviceTypes | default list) $values.service.type | toJson }} &&
      variables.new.spec.?loadBalancerClass.orValue("") in
        ["", {{ $values.service.loadBalancerClass | default "" | quote }}, string(variables.old.?spec.?loadBalancerClass.orValue(""))]
  {{- with $values.service.loadBalancerSourceRanges }}
  - message: the source ranges differ from gatewayFleets.service.loadBalancerSourceRanges
    expression: >-
      variables.kind != "Service" || variables.new.spec.type != "LoadBalancer" ||
      variables.new.spec.?loadBalancerSourceRanges.orValue([]) == {{ toJson . }} ||
      variables.old.?spec.?type.orValue("") == "LoadBalancer" &&
        variables.new.spec.?loadBalancerSourceRanges == variables.old.spec.?loadBalancerSourceRanges
  {{- end }}
  # With externalIPs, a Service intercepts the cluster's traffic to any address (CVE-2020-8554).
  - message: an address is not allowed by gatewayFleets.limits.addresses
    expression: >-
      variables.kind != "Service" || variables.new.spec.?externalIPs == variables.old.?spec.?externalIPs && (
        variables.new.spec.?loadBalancerIP.orValue("") in ["", string(variables.old.?spec.?loadBalancerIP.orValue(""))]
        {{- range $values.limits.addresses }} ||
        cidr({{ quote . }}).containsIP(string(variables.new.spec.loadBalancerIP))
        {{- end }})
  - message: the ServiceAccount must not mount tokens or name Secrets
    expression: >-
      variables.kind != "ServiceAccount" || !variables.new.?automountServiceAccountToken.orValue(true) &&
      variables.new.?secrets == variables.old.?secrets && variables.new.?imagePullSecrets == variables.old.?imagePullSecrets
  - message: the ConfigMap may hold only ca.crt
    expression: >-
      variables.kind != "ConfigMap" || variables.new.?binaryData == variables.old.?binaryData &&
      variables.new.?data.orValue({}).all(key, key == "ca.crt" || variables.new.data[?key] == variables.old.?data[?key])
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
