# Which host a request falls under.
- story: An exact host wins over a wildcard and owns all its paths
  routes:
    - {name: wild, host: "*.foo.io", prefix: /}
    - {name: bar, host: bar.foo.io, prefix: /api}
  requests:
    GET x.foo.io/: wild
    GET bar.foo.io/api/1: bar
    GET bar.foo.io/other: "404"
    GET a.b.foo.io/: "404"
    GET foo.io/: "404"

- story: The longest wildcard wins, and one label wins over one or more
  routes:
    - {name: all, host: "*", prefix: /}
    - {name: io, host: "**.io", prefix: /}
    - {name: many, host: "**.foo.io", prefix: /}
    - {name: one, host: "*.foo.io", prefix: /}
  requests:
    GET a.foo.io/: one
    GET a.b.foo.io/: many
    GET foo.io/: io
    GET x.net/: all
    GET io/: all
    GET 10.0.0.1:8080/: all
    GET [2001:DB8::1]:80/: all

- story: A wildcard owns its names; no falling through to the catch-all
  routes:
    - {name: all, host: "*", prefix: /}
    - {name: one, host: "*.foo.io", exact: /only}
  requests:
    GET a.foo.io/only: one
    GET a.foo.io/else: "404"

- story: A wildcard matches any label
  routes:
    - {name: odoo, host: "*.odoo.io", prefix: /}
  requests:
    GET my_db.odoo.io/web: odoo
    GET ok-1.odoo.io/: odoo
    GET xn--bcher-kva.odoo.io/: odoo

- story: Case, port and a trailing dot of the host do not matter
  routes:
    - {name: x, prefix: /}
  requests:
    GET X.Io/: x
    GET x.io:8082/: x
    "GET x.io:/": x
    GET x.io./: x
    GET x.io.:80/: x

- story: An invalid host is rejected
  routes:
    - {name: all, host: "*", prefix: /}
  requests:
    GET x.io:abc/: "400"
    GET x.io:0/: "400"
    GET x.io:65536/: "400"
    GET x..io/: "400"
    GET .x.io/: "400"
    GET x.io../: "400"
    GET user@x.io/: "400"
    GET x%2eio/: "400"
    "GET [::1/": "400"
    GET [::1%25eth0]/: "400"
    GET [::1]x/: "400"
    GET [v1.a]/: "400"
    "GET *.x.io/": "400"
    "GET :80/": "400"
    "GET /": "400"
