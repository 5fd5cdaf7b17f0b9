# The webhook of the AWS Load Balancer Controller gives its class to each new Service of type LoadBalancer that has none.
# Source: webhooks/core/service_mutator.go in kubernetes-sigs/aws-load-balancer-controller.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: default-class}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [services]}
  matchConditions:
  - name: no-class
    expression: object.spec.type == "LoadBalancer" && !has(object.spec.loadBalancerClass)
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: "add", path: "/spec/loadBalancerClass", value: "service.k8s.aws/nlb"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: default-class}
spec: {policyName: default-class}
