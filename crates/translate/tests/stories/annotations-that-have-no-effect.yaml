story: Annotations that only change behaviour are ignored with a warning, as unknown ones are; those of others without a word.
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
