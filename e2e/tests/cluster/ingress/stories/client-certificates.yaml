# Client certificates.

- story: Client authentication fails closed when the CA is missing or invalid.
  of: [bug 36 https://github.com/jcmoraisjr/haproxy-ingress/issues/418, seed 3]
  ingresses: {a: {tls: true, auth-tls-secret: shop/clients}}
  requests: &closed |
    https://h.test/ => 503
    https://h.test/ | as bob => 503
  findings: [a Rejected*clients]
  then:
  - &there
    secrets: {clients: {ca.crt: <certificate ca>}}
    requests: |
      https://h.test/ => 400
      https://h.test/ | as untrusted => 400
      https://h.test/ | as bob => a
  - {secrets: {clients: [h.test]}, requests: *closed, findings: [a Rejected*ca.crt]}
  - {secrets: {clients: {ca.crt: nonsense}}, requests: *closed, findings: [a Rejected*clients]}
  - {secrets: {clients: missing}, requests: *closed, findings: [a Rejected*clients]}
  - *there
  - secrets: {clients: {ca.crl: <revocation bob>}}
    requests: |
      https://h.test/ | as bob => 400
      https://h.test/ | as admin => a
  - secrets: {clients: {ca.crl: <expired-revocation bob>}}
    requests: |
      https://h.test/ | as admin => 400
    findings: [a CRLExpired*2021-01-01]

- story: Client-supplied certificate headers do not reach the backend.
  of: [bug 40 https://github.com/traefik/traefik/issues/13260]
  ingresses: {a: {}, b: {at: b.test/, tls: true, auth-tls-secret: ca, auth-tls-verify-client: optional}}
  requests: |
    / https://h.test/ | Ssl-Client-Subject-Dn: CN=admin | ssl_client_verify: SUCCESS => a
      | a got no ssl-client-subject-dn | a got no ssl_client_verify
    https://b.test/ | Ssl-Client-Subject-Dn: CN=admin => b | b got no ssl-client-subject-dn | b got ssl-client-verify: NONE
    https://b.test/ | as bob | Ssl-Client-Subject-Dn: CN=admin | Ssl-Client-Cert: x => b | b got no ssl-client-cert
      | b got ssl-client-subject-dn: CN=bob | b got ssl-client-issuer-dn: CN=ca | b got ssl-client-verify: SUCCESS
    https://b.test/ | as untrusted => 400

- story: One Ingress requires client certificates for the whole host, and the other gets a finding.
  of: [bug 46 https://github.com/kubernetes/ingress-nginx/issues/3964]
  ingresses: {a: {tls: true}, b: {at: h.test/b, auth-tls-secret: ca}}
  requests: |
    https://h.test/ https://h.test/b => 400
    https://h.test/ | as bob => a
  findings: [a Normal ClientCertificates*shop/b]

- story: A second CA for a host rejects only the newer Ingress.
  of: [bug 47 https://github.com/kubernetes/ingress-nginx/issues/3138]
  secrets: {other: {ca.crt: <certificate other-ca>}}
  ingresses: {a: {tls: true, auth-tls-secret: ca}, b: {at: h.test/b, auth-tls-secret: other}}
  requests: |
    https://h.test/ | as bob => a
    https://h.test/b | as bob => 503
    https://h.test/ https://h.test/b | as untrusted => 400
  findings: [b Rejected*shop/a]

- story: Many paths share one CA, and the certificate can be passed to the backend.
  of: [bug 48 https://github.com/kubernetes/ingress-nginx/issues/571]
  ingresses: {a: {at: h.test/1 + h.test/2 + h.test/3 + h.test/4, tls: true, auth-tls-secret: ca, auth-tls-pass-certificate-to-upstream: true}}
  requests: "https://h.test/1 https://h.test/4 | as bob => a | a got ssl-client-cert: -----BEGIN%20CERTIFICATE-----%0A*"

- story: Plain HTTP does not bypass client authentication, even from a trusted load balancer.
  of: [bug 49 https://github.com/kubernetes/ingress-nginx/issues/2010]
  fleet: {forwarded: {trustedProxies: [10.8.0.0/16]}}
  ingresses: {b: {auth-tls-secret: ca, ssl-redirect: false}}
  each: [{}, {tls: true}]
  requests: |
    http://h.test/ => 403
    http://h.test/ | from 10.8.0.1 | X-Forwarded-Proto: https => 403

- story: An error page is ignored, and the host stays closed.
  of: [bug 93 https://github.com/kubernetes/ingress-nginx/issues/12205]
  ingresses: {a: {tls: true, auth-tls-secret: ca, auth-tls-error-page: /sorry}}
  requests: |
    https://h.test/ => 400
    https://h.test/ | as bob => a
  findings: [a AnnotationIgnored*auth-tls-error-page]

- story: A subject regex is unanchored by default and never matches an unverified certificate.
  of: [hazard 8]
  ingresses: {a: {tls: true, auth-tls-secret: ca, auth-tls-match-cn: CN=admin}}
  requests: |
    https://h.test/ | as admin-evil => a
    https://h.test/ | as bob => 403
  then:
  - ingresses: {a: {auth-tls-match-cn: "CN=admin(,|$)"}}
    requests: |
      https://h.test/ | as admin-evil => 403
      https://h.test/ | as admin => a
  - ingresses: {a: {auth-tls-match-cn: CN=self-made, auth-tls-verify-client: optional_no_ca}}
    requests: https://h.test/ | as self-made => 503
    findings: [a Rejected*auth-tls-match-cn]
  - ingresses: {a: {auth-tls-match-cn: null}}
    requests: "https://h.test/ | as self-made => a | a got ssl-client-verify: FAILED*"

- story: Another namespace cannot block a host with a missing or valid CA.
  of: [hazard 10]
  fleet: {tenancy: {crossNamespacePaths: true}}
  ingresses: {a: {tls: true}, other/b: {at: h.test/b, auth-tls-secret: clients}}
  requests: &open |
    https://h.test/ => a
    https://h.test/b => 503
  findings: [other/b Rejected]
  then:
  - {secrets: {other/clients: {ca.crt: <certificate ca>}}, requests: *open, findings: [other/b Rejected*shop/a]}

- story: A long chain needs a depth that allows it.
  ingresses: {a: {tls: true, auth-tls-secret: ca}, b: {at: b.test/, tls: true, auth-tls-secret: ca, auth-tls-verify-depth: 2}}
  requests: |
    https://h.test/ | as distant => 400
    https://b.test/ | as distant => b

- story: No SNI name or host spelling bypasses client authentication.
  of: [seed 8]
  secrets: {other: {ca.crt: <certificate other-ca>}}
  ingresses:
    a: {tls: true, auth-tls-secret: ca, server-alias: alias.test}
    b: {at: open.test/, tls: true}
    c: {at: c.test/, tls: true, auth-tls-secret: other}
  requests: |
    https://h.test/ https://H.TEST/ https://h.test./ https://h.test:443/ https://alias.test/ => 400
    https://h.test/ https://H.TEST/ https://h.test./ https://h.test:443/ https://alias.test/ | as bob => a
    https://h.test/ https://H.TEST/ https://h.test./ https://h.test:443/ https://alias.test/ | sni open.test => 421
    https://h.test/ | h2 | as bob => a
    https://h.test/ | h2 | sni open.test => 421
    https://h.test/ | sni unknown.test => 421
    https://h.test/ | no sni | as bob => 421
    https://h.test/ | sni c.test | as untrusted => 421
    https://h.test:x/ | as bob => 400
    https://open.test/ | target https://h.test/ => 400 or 421
    https://h.test/ | target https://h.test/x | as bob => a | a got /x
    https://open.test/ | sni unknown.test => b
