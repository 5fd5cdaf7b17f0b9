# Every encoding of a path is normalized or rejected, and none bypasses a route.
- story: Equivalent encodings of a path reach the same route
  routes:
    - {name: admin, prefix: /admin}
    - {name: rest, prefix: /}
  requests:
    GET x.io/%61dmin: admin
    GET x.io/%61%64%6D%69%6e: admin
    GET x.io/./admin: admin
    GET x.io/x/../admin: admin
    GET x.io/x/%2e%2E/admin: admin
    GET x.io/admin/.: admin
    GET x.io/admin/..: rest
    GET x.io/admin/%2e%2e/x: rest
    GET x.io/.well-known/a: rest
    GET x.io/..a/...: rest
    GET x.io/%2561dmin: rest

- story: Ambiguous paths are rejected
  routes:
    - {name: rest, prefix: /}
  requests:
    GET x.io/..: "400"
    GET x.io/a/../../b: "400"
    GET x.io/%2e%2e/b: "400"
    GET x.io/a/..;x/b: "400"
    GET x.io/a/.;/b: "400"
    GET x.io/a/..%2Fb: "400"
    GET x.io/a/b%2f..: "400"
    GET x.io/a%5C..%5cb: "400"
    GET x.io/a//../b: "400"
    GET x.io/a\b: "400"
    GET x.io/a%00: "400"
    GET x.io/a/..%0a/b: "400"
    GET x.io/a/.%09./b: "400"
    GET x.io/a%: "400"
    GET x.io/a%2: "400"
    GET x.io/a%zz: "400"
    GET x.io/a#b: "400"

- story: An unusual encoding cannot bypass a more specific route
  routes:
    - {name: admin, prefix: /x/admin}
    - {name: x, prefix: /x}
    - {name: rest, prefix: /}
  requests:
    GET x.io/x%2Fadmin: "400"
    GET x.io/x%5cadmin/a: "400"
    GET x.io//x/admin: "400"
    GET x.io/x//admin: "400"
    GET x.io/x;v=1/admin: "400"
    GET x.io/x/admin;v=1: "400"
    GET x.io/x/admin//a: admin
    GET x.io/x/a//b: x
    GET x.io/x/group%2Fproject: x
    GET x.io/x/a;v=1/b: x
    GET x.io/y//z: rest

- story: A route can claim an unusual encoding
  routes:
    - {name: project, regex: "/api/projects/.+/files"}
    - {name: params, exact: "/a;b"}
    - {name: rest, prefix: /}
  requests:
    GET x.io/api/projects/group%2Fproject/files: project
    GET x.io/a;b: params

- story: No lenient interpretation bypasses a route with path parameters
  routes:
    - {name: admin, prefix: "/g;v/admin"}
    - {name: rest, prefix: /}
  requests:
    GET x.io/g;v/admin/a: admin
    GET x.io/g%3Bv/admin: admin
    GET x.io/g;v%2Fadmin: "400"
    GET x.io/g;v%2fadmin: "400"
    GET x.io/g;v%5Cadmin: "400"
    GET x.io/g;v//admin: "400"
    GET x.io//g;v/admin: "400"
    # A backend either strips parameters and sees /g/admin, or sees an extra segment. None sees /g;v/admin.
    GET x.io/g;v/;x/admin: rest
    GET x.io/g%3Bv;p/admin: "400"
    GET x.io/g;w/admin: rest
    GET x.io/g;v/a%2Fb: rest

- story: An escape of a reserved character is the character
  routes:
    - {name: metadata, exact: "/$metadata"}
    - {name: user, prefix: "/u@h"}
    - {name: colon, prefix: "/a%3Ab"}
    - {name: slash, prefix: "/a%2fb"}
    - {name: rest, prefix: /}
  requests:
    GET x.io/%24metadata: metadata
    GET x.io/$metadata: metadata
    GET x.io/u%40h/x: user
    GET x.io/a:b: colon
    GET x.io/a%3ab/x: colon
    GET x.io/a%2Fb: slash
    GET x.io/a/b: rest
    GET x.io/u%2540h: rest

- story: Dot segments after an ambiguous segment are rejected
  routes:
    - {name: rest, prefix: /}
  requests:
    GET x.io/x/y/;/../admin: "400"
    GET x.io/x/y%2Fz/../admin: "400"
    GET x.io/x/y;a/../admin: rest

- story: No encoding lets a regex capture the path of a later route
  routes:
    - {name: images, regex: '/[^/]+\.png$'}
    - {name: api, regex: '/api/(.*)'}
    - {name: rest, prefix: /}
  requests:
    GET x.io/a.png: images
    GET x.io/admin%2Fa.png: "400"
    GET x.io/admin%5Ca.png: "400"
    GET x.io/admin;.png: "400"
    GET x.io/api/a%2Fb;c: api $1=a%2Fb;c

- story: An ambiguous path is routed as in nginx if no interpretation is protected
  routes:
    - {name: mq, regex: '/mq(?:/|$)(.*)', access: []}
    - {name: images, regex: '/[^/]+\.png$', access: []}
    - {name: api, prefix: /api, access: []}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io//api/x: api
    GET x.io/api%2Fx: api
    GET x.io/%2F/api: api
    GET x.io/api;jsessionid=1: rest
    GET x.io/api/;jsessionid=1: api
    GET x.io/api%5Cx: rest
    GET x.io/api%0A: rest
    GET x.io/admin%2Fa.png: rest
    GET x.io/mq/%2F//a%24: mq $1=%2F//a%24
    GET x.io//mq/a/%2F//b%24%20%25: mq $1=a/%2F//b%24%20%25
    GET x.io/mq%2Fa%2Fb: mq $1=a%2Fb

- story: An ambiguous path is served only by a route that has every check of the other interpretations
  routes:
    - {name: same, prefix: /office/same, access: [{allow: [10.0.0.0/8]}]}
    - {name: more, prefix: /office/more, access: [{allow: [10.0.0.0/8]}, {deny: [10.1.0.0/16]}, tls]}
    - {name: other, prefix: /office/other, access: [{allow: [10.1.0.0/16]}]}
    - {name: open, prefix: /office/open, access: []}
    - {name: office, prefix: /office, access: [{allow: [10.0.0.0/8]}]}
    - {name: limited-too, prefix: /limited/too}
    - {name: limited, prefix: /limited}
    - {name: https, prefix: /https, access: [https]}
    - {name: tls, prefix: /tls, access: [tls]}
    - {name: refused, prefix: /refused, access: [refused]}
    - {name: broken, regex: "/broken/(", access: []}
    - {name: cors, prefix: /cors, access: [{cors: {origins: ["*"], methods: GET, headers: a, maxAge: 1}}]}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/office//same: same
    GET x.io/office/same;v: office
    GET x.io/office//more: more
    GET x.io/office/more;v: "400"
    GET x.io/office//other: "400"
    GET x.io/office//open: "400"
    GET x.io/office/open;v: office
    GET x.io//office: office
    GET x.io/office;v: "400"
    GET x.io/office%0A: "400"
    GET x.io/off%09ice: "400"
    GET x.io//host/office: "400"
    GET x.io/limited//too: "400"
    GET x.io/https;v: "400"
    GET x.io/tls;v: "400"
    GET x.io/refused;v: "400"
    GET x.io//refused: refused
    GET x.io/broken;v/: "400"
    GET x.io/cors;v: rest

- story: An ambiguous path never crosses namespaces, but may leave the default backend of the fleet
  routes:
    - {name: theirs, prefix: /a/b, namespace: other, access: []}
    - {name: ours, prefix: /a, access: []}
    - {name: fleet, prefix: /, namespace: "", access: []}
  requests:
    GET x.io/a//b: "400"
    GET x.io/a/b;v: "400"
    GET x.io/a/b//c: theirs
    GET x.io//a/c: ours
    GET x.io/a;v: "400"

- story: A newline hides no part of a path from a regex
  routes:
    - {name: end, regex: "/end$"}
    - {name: secret, regex: "/a.b/(.*)/secret"}
    - {name: rest, prefix: /}
  requests:
    GET x.io/end%0A: "400"
    GET x.io/a%20b/%0D%0Ax/secret: secret $1=%0D%0Ax
    GET x.io/a%0d%0a%1f%7fc: rest

- story: No encoding reaches a route on a path that its lookahead excludes
  routes:
    - {name: api, regex: "(?i)/api/((?!internal|a:b|end$).*)", access: []}
  requests:
    GET x.io/api/orders: api $1=orders
    GET x.io//api/x%2Finternal: api $1=x%2Finternal
    GET x.io/api/INTERNAL/keys: "404"
    GET x.io/api/%69nternal: "404"
    GET x.io/api/x/../internal: "404"
    GET x.io/api//internal: "400"
    GET x.io/api/%2Finternal: "400"
    GET x.io/api/%5Cinternal: "400"
    GET x.io/api/;/internal: "400"
    GET x.io/api/%09internal: "400"
    GET x.io/api/a%3Ab: "400"
    GET x.io/api/end%0A: "400"
    GET x.io/api/end;v: "400"

- story: No encoding makes a lookahead exclude a protected path
  routes:
    - {name: guard, regex: '/(?!.*\d)'}
    - {name: rest, prefix: /}
  requests:
    GET x.io/a1: rest
    GET x.io/a: guard
    GET x.io/a%20: "400"
    GET x.io/a;1: "400"

- story: Another case cannot bypass a protected path
  routes:
    - {name: public, prefix: /admin/public, access: []}
    - {name: admin, prefix: /admin}
    - {name: metrics, exact: /metrics}
    - {name: broken, prefix: /broken, access: [refused]}
    - {name: docs, prefix: /docs, access: []}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/admin/X: admin
    GET x.io/admin/PUBLIC: admin
    GET x.io/ADMIN: "400"
    GET x.io/%41dmin/x: "400"
    GET x.io//Admin: "400"
    GET x.io/Admin;x/y: "400"
    GET x.io/Metrics: "400"
    GET x.io/Broken: "400"
    GET x.io/Metrics/x: rest
    GET x.io/ADMINS: rest
    GET x.io/ADMIN/public: "400"
    GET x.io/DOCS: rest

- story: Lower case cannot bypass a protected path with upper-case letters
  routes:
    - {name: users, prefix: /manageUsers}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/manageUsers: users
    GET x.io/manageusers/1: "400"
    GET x.io/MANAGEUSERS: "400"

- story: Another case cannot bypass a protected regex or a lookahead
  routes:
    - {name: literal, regex: /Literal}
    - {name: users, regex: '/v\d/.*(?:deleteUser|DropUser)$'}
    - {name: keys, regex: '/keys/[a-f]+$'}
    - {name: others, regex: '/x/[^a]+$'}
    - {name: files, regex: '/files/(?!secret)', access: []}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/literal: "400"
    GET x.io/v1/a/deleteUser: users
    GET x.io/v1/a/deleteuser: "400"
    GET x.io/V1/a/dropUSER: "400"
    GET x.io/V1/a/getUser: rest
    GET x.io/keys/aBc: "400"
    GET x.io/x/bab: rest
    GET x.io/files/SECRET: "400"
    GET x.io/files/OTHER: files

- story: Routes that differ only in case are distinct, and another namespace cannot block or open a path by case
  routes:
    - {name: opener, prefix: /ADMIN/x, namespace: other, access: []}
    - {name: blocker, prefix: /SHOP, namespace: other}
    - {name: admin, prefix: /admin}
    - {name: lower, prefix: /a}
    - {name: upper, prefix: /A, access: []}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/a: lower
    GET x.io/A: upper
    GET x.io/shop: rest
    GET x.io/Admin/x: "400"

- story: An open route in another case does not hide a protected one
  routes:
    - {name: open, prefix: /Admin, access: []}
    - {name: admin, prefix: /admin}
    - {name: orders, regex: '/orders/[A-Z]{2}\d+$'}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/Admin: open
    GET x.io/ADMIN: "400"
    GET x.io/orders/ab1: "400"

- story: A trailing slash cannot bypass a protected path
  routes:
    - {name: key, exact: /key}
    - {name: dir, exact: /dir/}
    - {name: users, exact: /users}
    - {name: literal, regex: "(?i)/literal$"}
    - {name: item, regex: '(?i)/items/\d+$'}
    - {name: admin, regex: "(?i)/admin/.*"}
    - {name: files, regex: "(?i)/files/(?!secret$)", access: []}
    - {name: user, prefix: /users, access: []}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/key: key
    GET x.io/key/: "400"
    GET x.io/KEY/: "400"
    GET x.io/key//: "400"
    GET x.io/key%2F: "400"
    GET x.io/key/;v: "400"
    GET x.io/key/a/..: "400"
    GET x.io/key/a: rest
    GET x.io/dir/: dir
    GET x.io/dir: "400"
    GET x.io/users/: "400"
    GET x.io/users/a/: user
    GET x.io/literal/: "400"
    GET x.io/items/1/: "400"
    GET x.io/items/: rest
    GET x.io/admin: "400"
    GET x.io/files/secret/: "400"
    GET x.io/files/other/: files
    GET x.io/: rest

- story: An exact route, or an exception to a wider route, is served with its own checks
  routes:
    - {name: dir, exact: /a/}
    - {name: file, exact: /a, access: []}
    - {name: user, regex: "(?i)/users/.*"}
    - {name: users, regex: "(?i)/users$", access: []}
    - {name: app, regex: "/app/.*", access: []}
    - {name: rest, prefix: /}
  requests:
    GET x.io/a: file
    GET x.io/a/: dir
    GET x.io/users: users
    GET x.io/app/: app

- story: A regex cannot capture an alias of a later route
  routes:
    - {name: short, regex: "/[A-Z]+$", access: []}
    - {name: user, regex: "/users/.*", access: []}
    - {name: users, exact: /users}
    - {name: admin, prefix: /admin}
  requests:
    GET x.io/ABCDE: short
    GET x.io/ADMIN: "400"
    GET x.io/users/a: user
    GET x.io/users/: "400"

- story: The case of a non-ASCII letter cannot bypass a protected path
  routes:
    - {name: upper, prefix: /%C3%9Cber}
    - {name: lower, exact: /caf%C3%A9}
    - {name: keys, regex: "(?i)/keys"}
    - {name: regex, regex: "/é.+"}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/%c3%9cber/a: upper
    GET x.io/%C3%BCber/a: "400"
    GET x.io/caf%C3%89: "400"
    GET x.io/%E2%84%AAey%C5%BF: "400"
    GET x.io/%C3%89a: "400"
    GET x.io/%C3%C3%89%C3a%E2%84%F0: rest

- story: A protected regex covers its parent path unless another Service serves that
  routes:
    - {name: dir, exact: /dir/, access: [tls, service2]}
    - {name: key, regex: /key$, access: [tls, service2]}
    - {name: api, regex: /products/.*, access: [tls, service2]}
    - {name: tenant, regex: "/tenants/[^/]+/.*", access: [tls, service1]}
    - {name: rest, regex: "/(?!products/|hidden/)", access: [service1]}
  requests:
    GET x.io/products: rest
    GET x.io/PRODUCTS/a: "400"
    GET x.io/dir: "400"
    GET x.io/key/: "400"
    GET x.io/tenants/a: "400"
    GET x.io/hidden: "400"

- story: A redirect to an alias is not blocked, and does not block its target
  routes:
    - {name: to-docs, exact: /docs, access: [https, {limits: {concurrent: 1, status: 429}}, redirect]}
    - {name: app, regex: /app/.*}
    - {name: to-app, prefix: /app, access: [redirect]}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/app: to-app
    GET x.io/docs/: rest

- story: A redirect that admits only some clients covers its aliases
  routes:
    - {name: admin, prefix: /admin, access: [{allow: [10.0.0.0/8]}, redirect]}
    - {name: key, exact: /key, access: [tls, redirect]}
    - {name: to-wiki, exact: /wiki, access: [{allow: [10.0.0.0/8], limits: {concurrent: 1, status: 429}}, redirect]}
    - {name: wiki, prefix: /wiki, access: [{allow: [10.0.0.0/8]}]}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/ADMIN: "400"
    GET x.io/key/: "400"
    GET x.io/wiki/: wiki

- story: A protected route that an open one outranks for the alias too blocks nothing
  routes:
    - {name: open, regex: "/app(?:/|$)", access: []}
    - {name: hidden, regex: /app/.*}
  requests:
    GET x.io/app: open

- story: A path that a lookahead leaves open is served
  routes:
    - {name: guard, regex: "(?i)/(?!health$)"}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/health: rest

- story: An open regex below a protected prefix does not open the prefix itself
  routes:
    - {name: user, regex: /users/.*, access: []}
    - {name: read, regex: "/items(?:/|$)", access: []}
    - {name: users, prefix: /users}
    - {name: items, prefix: /items}
  requests:
    GET x.io/users/: "400"
    GET x.io/users/a/: user
    GET x.io/items/: read

- story: Neither a redirect nor an open subtree hides a protected regex
  routes:
    - {name: parts, regex: '/orders/\d+/.*', access: []}
    - {name: strip, regex: "/[a-z]+/$", access: [redirect]}
    - {name: order, regex: '/orders/\d+'}
    - {name: users, regex: /users/.*}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/orders/1/: "400"
    GET x.io/orders/1/a/: parts
    GET x.io/users: "400"

- story: Aliases are checked on a host with only lower-case literal paths
  routes:
    - {name: key, exact: /key}
    - {name: k, prefix: /a/k}
    - {name: rest, prefix: /, access: []}
  requests:
    GET x.io/key/: "400"
    GET x.io/keY: "400"
    GET x.io/KEY//: "400"
    GET x.io/a/K: "400"
    GET x.io/A/k/b/: "400"
    GET x.io/a/%E2%84%AA: "400"
    GET x.io/a/k/B/: k
    GET x.io/A/b/: rest
