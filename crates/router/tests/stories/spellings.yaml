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
    GET x.io/a%0d%0ab: "400"
    GET x.io/a%7f: "400"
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
