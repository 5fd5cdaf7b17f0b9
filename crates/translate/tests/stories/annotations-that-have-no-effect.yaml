story: Unsupported and unknown annotations are ignored with a warning; those of other controllers are ignored silently.
services: {demo/web: [10.0.0.1]}
ingresses:
- name: demo/p
  annotations:
    nginx.ingress.kubernetes.io/limit-rate: "8"
    nginx.ingress.kubernetes.io/no-such-thing: x
    cert-manager.io/cluster-issuer: le
  rules: [h.x.io / Prefix web:80]
expect:
  served: {Ingress/demo/p: Full}
  findings: ["Ingress/demo/p Warning AnnotationIgnored: ... limit-rate", "Ingress/demo/p Warning AnnotationUnknown: ... no-such-thing"]
