story: Upstream settings apply only to the Ingress that sets them.
services: {demo/web: [10.0.0.1]}
ingresses: [{name: demo/a, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: demo/trust}, rules: [h.x.io / Prefix web:80]}]
stories:
  three pools share one member set:
    ingresses:
    - {name: demo/a, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {backend-protocol: GRPC}, rules: [h.x.io /b Prefix web:80]}
    - {name: demo/c, annotations: {backend-protocol: GRPCS}, rules: [h.x.io /c Prefix web:80]}
    expect:
      members: {"demo/web:80": ["10.0.0.1:8080"]}
      actions: {h.x.io prefix /b: {action: {forward: {shares: [{pool: {name: demo/web/80/h2}}]}}}}
      resources:
        pool/demo/web/80/: {protocol: null, tls: null}
        pool/demo/web/80/h2: {protocol: h2, tls: null}
        pool/demo/web/80/h2-tls-...: {protocol: h2, tls: {serverName: web.demo.svc, caBundle: null, insecureSkipVerify: null}}
      findings: [Ingress/demo/c Warning BackendCAMissing ... valid for web.demo.svc]
  the name that is verified:
    fleet: {tenancy: {externalNames: [demo]}}
    objects: [{apiVersion: v1, kind: Service, metadata: {namespace: demo, name: far}, spec: {type: ExternalName, externalName: far.y.io}}]
    ingresses:
    - {name: demo/a, annotations: {backend-protocol: HTTPS, proxy-ssl-name: a.y.io, upstream-vhost: b.y.io}, rules: [h.x.io /a Prefix far:1]}
    - {name: demo/b, annotations: {backend-protocol: HTTPS, upstream-vhost: "B.y.io:2"}, rules: [h.x.io /b Prefix far:2]}
    - {name: demo/c, annotations: {backend-protocol: HTTPS, upstream-vhost: $host}, rules: [h.x.io /c Prefix far:3]}
    expect:
      resources:
        pool/demo/far/1/...: {tls: {serverName: a.y.io}}
        pool/demo/far/2/...: {tls: {serverName: b.y.io}}
        pool/demo/far/3/...: {tls: {serverName: far.y.io}}
      findings: []
  verified and unverified backends share no pool:
    fleet: {tenancy: {unverifiedBackends: [demo]}}
    ingresses:
    - {name: demo/a, annotations: {backend-protocol: HTTPS}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {backend-protocol: HTTPS, proxy-ssl-verify: "off"}, rules: [h.x.io /b Prefix web:80]}
    expect:
      resources: {pool/...: {tls: {insecureSkipVerify: null}}, pool/demo/...: {tls: {insecureSkipVerify: true}}}
      findings: [Ingress/demo/a Warning BackendCAMissing]
  a public name for endpoints in the cluster:
    ingresses:
    - {name: demo/a, annotations: {backend-protocol: HTTPS, proxy-ssl-name: a.y.io}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {backend-protocol: GRPCS, upstream-vhost: b.y.io}, rules: [h.x.io /b Prefix web:80]}
    expect:
      findings:
      - Ingress/demo/a Warning BackendCAMissing ... a.y.io, so requests return 502 unless it is from a public CA; set proxy-ssl-secret
      - Ingress/demo/b Warning BackendCAMissing ... b.y.io, so requests return 502 unless it is from a public CA; set proxy-ssl-secret
  a private name in an HTTPS URL:
    fleet: {tenancy: {unverifiedBackends: [demo]}}
    ingresses:
    - {name: demo/a, annotations: {auth-url: "https://sso.demo.svc/"}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {mirror-target: "https://copy.demo.svc/"}, rules: [h.x.io /b Prefix web:80]}
    - {name: demo/c, annotations: {auth-url: "https://sso.demo.svc/", proxy-ssl-verify: "off"}, rules: [h.x.io /c Prefix web:80]}
    - {name: demo/d, annotations: {auth-url: "http://sso.demo.svc/", mirror-target: "https://copy.y.io/"}, rules: [h.x.io /d Prefix web:80]}
    expect:
      findings: [Ingress/demo/a Warning BackendCAMissing ... return 500, Ingress/demo/b Warning BackendCAMissing ... is mirrored]
  only a server certificate, for the name trust:
    secrets: {demo/trust: {ca.crt: CERTIFICATE}}
    ingresses:
    - {name: demo/a, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: trust}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: trust, proxy-ssl-name: b.y.io}, rules: [h.x.io /b Prefix web:80]}
    - {name: demo/c, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: trust, proxy-ssl-name: trust}, rules: [h.x.io /c Prefix web:80]}
    expect:
      resources: {pool/...: {tls: {caBundle: "...", clientCertificate: null}}}
      findings:
      - Ingress/demo/a Warning BackendNameMismatch ... web.demo.svc, so requests return 502; set proxy-ssl-name to a name that it covers, such as trust
      - Ingress/demo/b Warning BackendNameMismatch ... b.y.io
  only a CA:
    secrets: {demo/trust: {ca.crt: CA}}
    ingresses:
    - {name: demo/a, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: trust}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {backend-protocol: HTTPS, proxy-ssl-secret: trust, proxy-ssl-name: b.y.io}, rules: [h.x.io /b Prefix web:80]}
    expect:
      served: {Ingress/demo/a: Full, Ingress/demo/b: Full}
      findings: [Ingress/demo/a Note BackendNameDefault ... valid for web.demo.svc]
  a client certificate:
    secrets: {demo/trust: {ca.crt: "", tls.crt: CERTIFICATE, tls.key: KEY}}
    expect:
      resources: {pool/...: {tls: {caBundle: null, clientCertificate: demo/trust}}}
      needs: {Ingress/demo/a: [host/..., host/..., fragment/..., pool/demo/web/80/tls-..., certificate/demo/trust]}
      findings: [Ingress/demo/a Warning BackendCAMissing]
  a broken pair:
    secrets: {demo/trust: {ca.crt: CERTIFICATE, tls.key: KEY}}
    expect: {findings: [Ingress/demo/a Warning Rejected ... tls.crt is missing]}
  an invalid CA bundle:
    secrets: {demo/trust: {ca.crt: "-----BEGIN CERTIFICATE-----\neA==\n-----END CERTIFICATE-----"}}
    expect: {findings: [Ingress/demo/a Warning Rejected ... certificate 1 is not a valid X.509]}
  a broken revocation list:
    secrets: {demo/trust: {ca.crt: CERTIFICATE, ca.crl: "-----BEGIN X509 CRL-----\neA==\n-----END X509 CRL-----"}}
    expect: {findings: [Ingress/demo/a Warning Rejected ... not a valid version 2 CRL]}
  no usable keys:
    secrets: {demo/trust: {ca.pem: CERTIFICATE}}
    expect: {findings: [Ingress/demo/a Warning Rejected ... it needs ca.crt]}
  the cluster IP, where there is one that may be reached:
    objects:
    - {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: six}, spec: {clusterIP: "fd00::7", ports: [{port: 80, targetPort: 81}]}}
    - {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: odd}, spec: {clusterIP: 169.254.169.254, ports: [{port: 80}]}}
    ingresses:
    - {name: demo/a, annotations: {service-upstream: true}, rules: [h.x.io /a Prefix six:80, h.x.io /b Prefix web:80, h.x.io /c Prefix odd:80]}
    - {name: demo/b, rules: [h.x.io /d Prefix six:80]}
    expect:
      members: {"demo/six.cluster-ip:80": ["[fd00::7]:80"], "demo/six:80": [], "demo/odd:80": [], "demo/web:80": ["10.0.0.1:8080"]}
