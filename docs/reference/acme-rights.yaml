# The RBAC permissions for `--acme-namespace scalws-acme`, in addition to controller-rights.yaml.
# Keep nothing else in that namespace: it holds the private keys of all accounts and certificates.
apiVersion: v1
kind: Namespace
metadata: {name: scalws-acme}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: scalws-controller, namespace: scalws-acme}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: scalws-controller, namespace: scalws-acme}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws}
