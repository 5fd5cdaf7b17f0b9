story: An invalid Secret is reported with the cause and never with its value.
services: {demo/web: [10.0.0.1]}
objects:
- {apiVersion: v1, kind: Secret, metadata: {namespace: demo, name: nokey}, data: {tls.crt: eA==}}
- {apiVersion: v1, kind: Secret, metadata: {namespace: demo, name: nonsense}, stringData: {tls.crt: hello, tls.key: world}}
ingresses:
- name: demo/p
  tls: [{hosts: [a.x.io], secretName: nokey}, {hosts: [b.x.io], secretName: nonsense}]
  rules: [a.x.io / Prefix web:80, b.x.io / Prefix web:80]
expect:
  served: {Ingress/demo/p: Full}
  findings:
  - "Ingress/demo/p Warning CertificateInvalid: spec.tls[0].secretName: ... tls.key is missing"
  - "Ingress/demo/p Warning CertificateInvalid: spec.tls[1].secretName: ... no private key"
