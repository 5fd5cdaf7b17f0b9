story: A missing Secret leaves the host served with the default certificate; the oldest usable certificate of the host wins.
services: {demo/web: [10.0.0.1]}
certificates: {demo/good: [h.x.io], demo/later: [h.x.io], demo/foreign: [y.x.io]}
ingresses:
- {name: demo/a, created: 1, tls: [{hosts: [h.x.io], secretName: gone}], rules: [h.x.io /a Prefix web:80]}
- {name: demo/b, created: 2, tls: [{hosts: [h.x.io], secretName: foreign}], rules: [h.x.io /b Prefix web:80]}
- {name: demo/c, created: 3, tls: [{hosts: [h.x.io], secretName: good}], rules: [h.x.io /c Prefix web:80]}
- {name: demo/d, created: 4, tls: [{hosts: [h.x.io], secretName: later}], rules: [h.x.io /d Prefix web:80]}
- {name: demo/e, created: 5, tls: [{hosts: [h.x.io], secretName: good}], rules: [h.x.io /e Prefix web:80]}
expect:
  hosts:
    h.x.io:
      owner: demo
      certificates: [demo/good]
      routes:
      - prefix /a -> demo/web:80 (308 to https)
      - prefix /b -> demo/web:80 (308 to https)
      - prefix /c -> demo/web:80 (308 to https)
      - prefix /d -> demo/web:80 (308 to https)
      - prefix /e -> demo/web:80 (308 to https)
  findings:
  - "Ingress/demo/a Warning SecretMissing: spec.tls[0].secretName: ... demo/gone"
  - "Ingress/demo/b Warning CertificateMismatch: spec.tls[0].secretName: ... it covers: y.x.io"
  - "Ingress/demo/d Warning CertificateConflict: spec.tls: ... demo/c"
