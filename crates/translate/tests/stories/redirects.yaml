story: Plain http is redirected where the host has TLS, unless switched off; force redirects without TLS too.
services: {demo/web: [10.0.0.1]}
ingresses:
- {name: demo/a, tls: [{hosts: [a.x.io]}], rules: [a.x.io / Prefix web:80]}
- name: demo/b
  annotations: {nginx.ingress.kubernetes.io/ssl-redirect: "false"}
  tls: [{hosts: [b.x.io]}]
  rules: [b.x.io / Prefix web:80]
- {name: demo/c, rules: [c.x.io / Prefix web:80]}
- {name: demo/d, annotations: {nginx.ingress.kubernetes.io/force-ssl-redirect: "true"}, rules: [d.x.io / Prefix web:80]}
- {name: demo/e, annotations: {nginx.ingress.kubernetes.io/ssl-redirect: "true"}, rules: [e.x.io / Prefix web:80]}
- {name: demo/f, rules: [a.x.io /f Prefix web:80]}
expect:
  hosts:
    a.x.io:
      owner: demo
      certificates: []
      routes: [prefix /f -> demo/web:80 (308 to https), prefix / -> demo/web:80 (308 to https)]
    b.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80]}
    c.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80]}
    d.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80 (308 to https)]}
    e.x.io: {owner: demo, certificates: [], routes: [prefix / -> demo/web:80]}
  findings: [Ingress/demo/d Note RedirectedToHttps ... trustedProxies]
