# Regular expressions of paths.
- story: An expression is anchored at the start and open at the end
  routes:
    - {name: v, regex: "/v[0-9]+"}
  requests:
    GET x.io/v1: v
    GET x.io/v12/x: v
    GET x.io/a/v1: "404"

- story: Groups are kept for the rewrite
  routes:
    - {name: a, regex: "/a(?:/|$)(.*)"}
    - {name: either, regex: "/x/(b)|/y/(c)"}
  requests:
    GET x.io/a/b/c: a $1=b/c
    GET x.io/a: a
    GET x.io/x/b: either $1=b
    GET x.io/y/c: either
    GET x.io/z/y/c: "404"

- story: A regex can be case-insensitive
  routes:
    - {name: any, regex: "(?i)/foo"}
  requests:
    GET x.io/FOO: any
    GET x.io/bar: "404"

- story: An expression that cannot be built is claimed as its literal prefix, with its key
  routes:
    - {name: open, regex: "/foo/(bar"}
    - {name: look, regex: "/look(?=x)"}
    - {name: back, regex: '/back/(a)\1'}
    - {name: reach, regex: "/r)|(?:/z"}
    - {name: rest, prefix: /}
  requests:
    GET x.io/foo/x: open unbuilt
    GET x.io/looking: look unbuilt
    GET x.io/back/a: back unbuilt
    GET x.io/other: reach unbuilt

- story: A literal prefix is never too long
  routes:
    - {name: maybe, regex: "/fo?(x"}
    - {name: dot, regex: '/a\.b/(x'}
    - {name: rest, prefix: /}
  requests:
    GET x.io/f: maybe unbuilt
    GET x.io/fo: maybe unbuilt
    GET x.io/a.b/c: dot unbuilt
    GET x.io/axb/c: rest

- story: A condition that cannot be built makes the claim wider, never narrower
  routes:
    - {name: header, prefix: /a, headers: {x-a: "~("}}
    - {name: parameter, prefix: /b, query: {q: "~("}}
    - {name: rest, prefix: /}
  requests:
    GET x.io/a/x: header unbuilt
    GET x.io/b: parameter unbuilt
    GET x.io/c: rest

- story: An expression that is too large is not built
  routes:
    - {name: large, regex: '/l(\w{900}){900}'}
    - {name: rest, prefix: /}
  requests:
    GET x.io/l: large unbuilt
    GET x.io/x: rest

- story: The literal prefix never excludes a matching path
  routes:
    - {name: escape, regex: "/p%[0-9A-F]+x"}
    - {name: digit, regex: '/\d+x'}
    - {name: repeat, regex: "/ab*c"}
    - {name: none, regex: "/de{0}f"}
    - {name: bound, regex: '/g\b/h'}
  requests:
    GET x.io/p%2Fx: escape
    GET x.io/12x: digit
    GET x.io/ac: repeat
    GET x.io/df: none
    GET x.io/g/h: bound

- story: No encoding bypasses a regex, literal or not
  routes:
    - {name: admin, regex: "(?i)/admin/x"}
    - {name: verb, regex: "(?i)/jobs/[a-z]+:stop$"}
    - {name: space, regex: '(?i)/a\sb'}
    - {name: rest, regex: "(?i)/"}
  requests:
    GET x.io/ADMIN/xy: admin
    GET x.io/%41dmin/x: admin
    GET x.io/y/../admin/x: admin
    GET x.io//Admin/x: "400"
    GET x.io/admin%2fx: "400"
    GET x.io/admin;v/x: "400"
    GET x.io/jobs/a%3astop: verb
    GET x.io/a%20b: space
    GET x.io//a%20b: "400"
    GET x.io/a%20c: rest
