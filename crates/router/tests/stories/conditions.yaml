# Methods, headers and parameters. `~` begins an expression, `*` stands for any value.
- story: All conditions must hold
  headers: [[x-a, "1"], [x-b, two], [x-empty, ""]]
  routes:
    - {name: both, prefix: /, headers: {x-a: "1", x-b: "2"}}
    - {name: any, prefix: /any, headers: {x-b: "*", x-empty: "*"}}
    - {name: none, prefix: /none, headers: {x-c: "*"}}
    - {name: pattern, prefix: /pattern, headers: {x-b: "~t.o"}}
    - {name: part, prefix: /part, headers: {x-b: "~tw"}}
  requests:
    GET x.io/: "404"
    GET x.io/any: any
    GET x.io/none: "404"
    GET x.io/pattern: pattern
    GET x.io/part: "404"

- story: Lines of one header are read as a list
  headers: [[x-a, "1"], [X-A, "2"], [cookie, a=1], [cookie, b=2]]
  routes:
    - {name: list, prefix: /list, headers: {x-a: "1, 2"}}
    - {name: cookie, prefix: /cookie, headers: {cookie: "a=1; b=2"}}
    - {name: first, prefix: /, headers: {x-a: "1"}}
  requests:
    GET x.io/list: list
    GET x.io/cookie: cookie
    GET x.io/: "404"

- story: Parameters are compared decoded; their first value counts; their names keep their case
  routes:
    - {name: one, prefix: /, query: {q: "a b"}}
    - {name: flag, prefix: /, query: {flag: "*"}}
    - {name: odd, prefix: /, query: {"a&b": "~[0-9]+"}}
  requests:
    GET x.io/?q=a%20b: one
    GET x.io/?q=a+b&q=c: one
    GET x.io/?q=c&q=a+b: "404"
    GET x.io/?Q=a+b: "404"
    GET x.io/?flag: flag
    GET x.io/?%66lag=: flag
    GET x.io/?a%26b=12: odd
    GET x.io/?a%26b=12x: "404"
    GET x.io/?q=%zz: "404"
    GET x.io/: "404"

- story: Methods are compared with their case
  routes:
    - {name: get, prefix: /, method: GET}
  requests:
    GET x.io/: get
    get x.io/: "404"
    HEAD x.io/: "404"
