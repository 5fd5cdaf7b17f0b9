# GKE can deny bindings to the groups that include any Google account. Source: docs/GKE.md in bitnami/sealed-secrets.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: rbac-binding-limitation}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [rbac.authorization.k8s.io], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [rolebindings, clusterrolebindings]}
  validations:
  - message: denied by rbac-binding-limitation
    expression: >-
      !object.?subjects.orValue([]).exists(subject, subject.name in ["system:authenticated", "system:unauthenticated", "system:anonymous"])
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: rbac-binding-limitation}
spec: {policyName: rbac-binding-limitation, validationActions: [Deny]}
---
# In a VPC-native cluster, a webhook annotates each new Service.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: neg-annotation}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [services]}
  matchConditions:
  - name: no-annotation
    expression: '!("cloud.google.com/neg" in object.metadata.?annotations.orValue({}))'
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: >-
        Object{metadata: Object.metadata{annotations: {"cloud.google.com/neg": '{"ingress":true}'}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: neg-annotation}
spec: {policyName: neg-annotation}
---
# Autopilot annotates each Deployment, adds a toleration, drops NET_RAW, and limits ephemeral storage to the request or to 1 GiB.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: autopilot}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
    - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}
  variables:
  - {name: pod, expression: dyn(object.spec.template.spec)}
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: >-
        Object{metadata: Object.metadata{annotations: {
          "autopilot.gke.io/resource-adjustment": '{"modified":true}', "autopilot.gke.io/warden-version": "37.9.0-gke.3"}}}
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.pod.?tolerations.orValue([]).exists(toleration, toleration.?key.orValue("") == "kubernetes.io/arch") ? [] :
        [JSONPatch{op: "add", path: "/spec/template/spec/tolerations",
          value: [{"key": "kubernetes.io/arch", "operator": "Equal", "value": "amd64", "effect": "NoSchedule"}]}]
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.pod.containers.transformList(index, container,
          !("NET_RAW" in container.?securityContext.?capabilities.?drop.orValue(["NET_RAW"])),
          JSONPatch{op: "add", path: "/spec/template/spec/containers/" + string(index) + "/securityContext/capabilities/drop/-", value: "NET_RAW"})
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.pod.containers.transformList(index, container, container.?resources.?limits.hasValue(),
          JSONPatch{op: "add", path: "/spec/template/spec/containers/" + string(index) + "/resources/limits/ephemeral-storage",
            value: container.resources.?requests[?"ephemeral-storage"].orValue("1Gi")})
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: autopilot}
spec: {policyName: autopilot}
