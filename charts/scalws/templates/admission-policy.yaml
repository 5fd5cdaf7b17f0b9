{{- if .Values.gatewayFleets.enabled -}}
{{- $values := .Values.gatewayFleets -}}
{{- $name := printf "%s-%s" .Release.Namespace (include "scalws.perGateway" .) -}}
{{- $pod := include "scalws.admittedPod" . | fromJson -}}
{{- $internal := include "scalws.internalService" (list "gatewayFleets.service" $values.service) | fromJson -}}
{{- /* On EKS, a webhook gives a new Service without a class that of the AWS Load Balancer Controller or of Auto Mode. */ -}}
{{- $defaultClasses := list "" "service.k8s.aws/nlb" "eks.amazonaws.com/nlb" -}}
{{- $classes := list "" $values.service.loadBalancerClass -}}
{{- if not $values.service.loadBalancerClass }}{{ $classes = $defaultClasses }}{{ end -}}
{{- $internalClasses := $defaultClasses -}}
{{- if and $internal.loadBalancerClass (eq $internal.type "LoadBalancer") }}{{ $internalClasses = list $internal.loadBalancerClass }}{{ end -}}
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
  matchConstraints: {{- include "scalws.matchDefaults" . | nindent 4 }}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps, secrets, serviceaccounts], scope: "*"}
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [services], scope: "*"}
    - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [deployments], scope: "*"}
    - {apiGroups: [autoscaling], apiVersions: [v2], operations: [CREATE, UPDATE, DELETE], resources: [horizontalpodautoscalers], scope: "*"}
    - {apiGroups: [policy], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [poddisruptionbudgets], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "scalws.name" . }}-controller"
  # The dates of edited claims belong to no Gateway.
  - name: not-claims
    expression: request.kind.kind != "ConfigMap" || request.namespace != "{{ .Release.Namespace }}" || request.name != "{{ include "scalws.name" . }}-claims"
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
  - name: isInternal
    expression: variables.kind == "Service" && variables.new.metadata.name.endsWith("-internal")
  # Without that suffix.
  - name: name
    expression: >-
      string(variables.new.metadata.name).substring(0, size(variables.new.metadata.name) - (variables.isInternal ? 9 : 0))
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
  {{- range $variable, $key := dict "serviceAnnotations" "annotations" "serviceLabels" "labels" }}
  - name: {{ $variable }}
    expression: >-
      variables.isInternal ? dyn({{ get $internal $key | default dict | include "scalws.cel" }}) :
        dyn({{ get $values.service $key | default dict | include "scalws.cel" }})
  {{- end }}
  - name: sourceRanges
    expression: >-
      variables.isInternal ? dyn({{ $internal.loadBalancerSourceRanges | default list | toJson }}) :
        dyn({{ $values.service.loadBalancerSourceRanges | default list | toJson }})
  - {name: class, expression: 'string(variables.new.?spec.?loadBalancerClass.orValue(""))'}
  # The keys that GKE's webhooks add. Any other value of cloud.google.com/neg could name the endpoint group of another load balancer.
  - name: platformAnnotations
    expression: >-
      variables.kind == "Deployment" ? ["autopilot.gke.io/resource-adjustment", "autopilot.gke.io/warden-version"] :
      variables.kind == "Service" &&
        string(variables.new.metadata.?annotations[?"cloud.google.com/neg"].orValue("")).replace(" ", "") == '{"ingress":true}' ?
        ["cloud.google.com/neg"] : []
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
  - name: forbiddenLabels
    expression: >-
      variables.metadata.map(pair, pair[0].?labels.orValue({}).filter(key, !(
        pair[0].labels[?key] == pair[1].?labels[?key] || pair[0].labels[?key] == variables.labels[?key] ||
        variables.kind == "Service" && pair[0].labels[?key] == variables.serviceLabels[?key] ||
        key in ["gateway.networking.k8s.io/gateway-name", "gateway.networking.k8s.io/gateway-class-name"] ||
        !variables.isInternal && !(key in variables.labels) && ({{ include "scalws.isAllowedKey" $values.limits.labels }})
      )).join(" ")).filter(keys, keys != "")
  - name: forbiddenAnnotations
    expression: >-
      variables.metadata.map(pair, pair[0].?annotations.orValue({}).filter(key, !(
        pair[0].annotations[?key] == pair[1].?annotations[?key] || key.startsWith("scalws.io/") ||
        key in variables.platformAnnotations ||
        variables.kind == "Service" && pair[0].annotations[?key] == variables.serviceAnnotations[?key] ||
        variables.kind == "Deployment" && pair[0].annotations[?key] == variables.podAnnotations[?key] ||
        !variables.isInternal && ({{ include "scalws.isAllowedKey" $values.limits.annotations }})
      )).join(" ")).filter(keys, keys != "")
  validations:
  # Kubernetes would fill a Secret of type service-account-token with the token of any account in the namespace.
  - message: the only Secrets that the controller may write are its CA and its history
    expression: >-
      variables.kind != "Secret" || request.namespace == "{{ .Release.Namespace }}" &&
      variables.name in ["{{ include "scalws.name" . }}-ca", "{{ include "scalws.name" . }}-history"] &&
      variables.new.type == variables.old.?type.orValue("Opaque")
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
  - message: the only Service that the controller may delete is the internal one
    expression: request.operation != "DELETE" || variables.kind != "Service" || variables.isInternal
  - message: finalizers and owners must not be added or changed
    expression: >-
      variables.metadata.all(pair, pair[0].?finalizers == pair[1].?finalizers) && (request.operation == "CREATE" ?
        size(variables.new.metadata.?ownerReferences.orValue([])) <= 1 :
        variables.new.metadata.?ownerReferences == variables.old.metadata.?ownerReferences)
  - messageExpression: '"these labels are not allowed by gatewayFleets.limits.labels: " + variables.forbiddenLabels.join(" ")'
    expression: size(variables.forbiddenLabels) == 0
  - messageExpression: '"these annotations are not allowed by gatewayFleets.limits.annotations: " + variables.forbiddenAnnotations.join(" ")'
    expression: size(variables.forbiddenAnnotations) == 0
  - messageExpression: '"these fields of the pod differ from the chart: " + variables.forbiddenFields.join(" ")'
    expression: variables.kind != "Deployment" || size(variables.forbiddenFields) == 0
  - message: the selector must match only the pods of this Gateway
    expression: >-
      !(variables.kind in ["Deployment", "PodDisruptionBudget", "Service"]) ||
      variables.new.spec.?selector.orValue({}) == (variables.kind == "Service" ? dyn(variables.selector) : dyn({"matchLabels": variables.selector})) ||
      request.operation != "CREATE" && variables.new.spec.?selector == variables.old.spec.?selector
  - messageExpression: '"the type " + string(variables.new.spec.type) + " is not allowed by gatewayFleets.limits.serviceTypes"'
    expression: >-
      variables.kind != "Service" || variables.isInternal ||
      variables.new.spec.type in [string(variables.old.?spec.?type.orValue(""))] + {{ append ($values.limits.serviceTypes | default list) $values.service.type | toJson }}
  - messageExpression: '"the class " + variables.class + " differs from gatewayFleets.service.loadBalancerClass"'
    expression: >-
      variables.kind != "Service" || variables.isInternal ||
      variables.class in [string(variables.old.?spec.?loadBalancerClass.orValue(""))] + {{ toJson $classes }}
  # Omitting an annotation, a label or the class could make the load balancer public.
  - messageExpression: >-
      "the internal Service, with the class '" + variables.class + "', differs from gatewayFleets.service.internal"
    expression: >-
      !variables.isInternal || request.operation != "CREATE" &&
        ["annotations", "labels"].all(key, variables.new.metadata[?key] == variables.old.metadata[?key]) &&
        ["type", "loadBalancerClass", "loadBalancerSourceRanges"].all(key, variables.new.spec[?key] == variables.old.spec[?key])
      {{- with $internal }} ||
      variables.new.spec.type == {{ quote .type }} &&
        variables.class in {{ toJson $internalClasses }} &&
        variables.serviceAnnotations.all(key, variables.new.metadata.?annotations[?key] == variables.serviceAnnotations[?key]) &&
        variables.serviceLabels.all(key, key in variables.labels || variables.new.metadata.?labels[?key] == variables.serviceLabels[?key])
      {{- end }}
  - message: the source ranges differ from those in gatewayFleets.service
    expression: >-
      variables.kind != "Service" || variables.new.spec.type != "LoadBalancer" || size(variables.sourceRanges) == 0 ||
      variables.new.spec.?loadBalancerSourceRanges.orValue([]) == variables.sourceRanges ||
      variables.old.?spec.?type.orValue("") == "LoadBalancer" &&
        variables.new.spec.?loadBalancerSourceRanges == variables.old.spec.?loadBalancerSourceRanges
  # With externalIPs, a Service intercepts the cluster's traffic to any address (CVE-2020-8554).
  - message: an address is not allowed by gatewayFleets.limits.addresses
    expression: >-
      variables.kind != "Service" || variables.new.spec.?externalIPs == variables.old.?spec.?externalIPs && (
        variables.new.spec.?loadBalancerIP.orValue("") in ["", string(variables.old.?spec.?loadBalancerIP.orValue(""))]
        {{- range $values.limits.addresses }} ||
        !variables.isInternal && cidr({{ quote . }}).containsIP(string(variables.new.spec.loadBalancerIP))
        {{- end }})
  - message: the autoscaler must target the Deployment of this Gateway, within the replicas of gatewayFleets.autoscaling
    expression: >-
      variables.kind != "HorizontalPodAutoscaler" || request.operation != "CREATE" && variables.new.spec == variables.old.spec
      {{- if ($values.autoscaling).enabled }} ||
      variables.new.spec.scaleTargetRef == dyn({"apiVersion": "apps/v1", "kind": "Deployment", "name": variables.name}) &&
        variables.new.spec.minReplicas >= {{ int $values.autoscaling.minReplicas }} && variables.new.spec.maxReplicas <= {{ int $values.autoscaling.maxReplicas }}
      {{- end }}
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
