name: Bug report
description: Something does not work as documented.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately instead, as SECURITY.md describes.
  - type: textarea
    attributes:
      label: What happened, and what did you expect?
      description: If the same objects work with ingress-nginx or another implementation, say so.
    validations: {required: true}
  - type: textarea
    attributes:
      label: How can we reproduce it?
      description: The smallest manifests and request that show it. Remove the contents of Secrets.
    validations: {required: true}
  - type: input
    attributes:
      label: Versions
      placeholder: ScalWS 0.1.0, Kubernetes 1.34 on EKS
    validations: {required: true}
  - type: textarea
    attributes:
      label: Diagnostics
      description: >-
        The output of `scalwsctl check`, and of `scalwsctl why` or `scalwsctl explain` for the object or request.
        The archive of `scalwsctl dump` has no keys, but it names your hosts and namespaces.
      render: text
