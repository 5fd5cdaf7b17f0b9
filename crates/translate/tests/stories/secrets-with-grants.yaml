story: A client CA or default certificate in another namespace needs a ReferenceGrant. Without one, nothing reveals whether it exists.
services: {demo/web: [10.0.0.1]}
certificates: {pki/all: ["*.x.io"]}
secrets: {pki/ca: {ca.crt: CERTIFICATE}}
fleet: {tls: {defaultCertificate: pki/all}}
ingresses:
- {name: demo/a, created: 1, rules: [h.x.io /aaa Prefix web:80]}
- {name: demo/b, created: 2, annotations: {auth-tls-secret: pki/ca}, rules: [h.x.io /b Prefix web:80]}
stories:
  both are used with their grants:
    gatewayApi: &granted
      ReferenceGrant/pki/ca:
        from: [&ingress {group: networking.k8s.io, kind: Ingress, namespace: demo}]
        to: [&ca {group: "", kind: Secret, name: ca}]
      ReferenceGrant/pki/all:
        from: [&fleet {group: scalws.io, kind: ProxyFleet, namespace: scalws}]
        to: [&all {group: "", kind: Secret, name: all}]
    expect:
      resources:
        listener/tcp/443: {defaultCertificate: pki/all}
        host/tcp/443/h.x.io: {tls: {terminate: {clientAuth: {caBundle: "..."}}}}
      findings: ["Ingress/demo/a Note ClientCertificates: ... demo/b"]
  without grants the host is closed and the key is not sent:
    expect: &denied
      resources: {listener/tcp/443: {protocol: tls, defaultCertificate: null}, certificate/pki/all: null}
      hosts:
        h.x.io: {owner: demo, certificates: [], routes: [prefix /aaa -> disabled, prefix /b -> disabled]}
      findings:
      - "Ingress/demo/a Warning Rejected: ... demo/b"
      - "Ingress/demo/b Warning Rejected: ... no valid ReferenceGrant allows the reference to Secret pki/ca"
      - "ProxyFleet/scalws/default Warning ReferenceInvalid: ... no valid ReferenceGrant allows the reference to Secret pki/all"
  the findings are the same if the Secrets do not exist:
    certificates: {}
    secrets: {}
    expect: *denied
  a grant for another kind, group, namespace or name does not count:
    gatewayApi:
      ReferenceGrant/pki/other-name: {from: [*ingress], to: [*all]}
      ReferenceGrant/pki/other-kind: {from: [*fleet], to: [*ca]}
      ReferenceGrant/pki/other-sources:
        from:
        - {group: gateway.networking.k8s.io, kind: Ingress, namespace: demo}
        - {group: gateway.networking.k8s.io, kind: Gateway, namespace: scalws}
        - {group: networking.k8s.io, kind: Ingress, namespace: other}
        to: [*ca, *all]
      ReferenceGrant/pki/unknown-field: {from: [*ingress, *fleet], to: [{group: "", kind: Secret, selector: {}}]}
      ReferenceGrant/demo/wrong-namespace: {from: [*ingress, *fleet], to: [*ca, *all]}
    expect: *denied
  no other annotation can use a grant:
    gatewayApi: *granted
    ingresses:
    - {name: demo/b, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: pki/ca}, rules: [h.x.io /b Prefix web:80]}
    expect:
      findings: ["Ingress/demo/b Warning Rejected: ... another namespace"]
