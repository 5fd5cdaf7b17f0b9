# What exact and prefix paths cover.
- story: A prefix covers whole elements
  routes:
    - {name: a, prefix: /a}
  requests:
    GET x.io/a: a
    GET x.io/a/: a
    GET x.io/a/b: a
    GET x.io/a//b: a
    GET x.io/ab: "404"
    GET x.io/A: "404"
    GET x.io/: "404"

- story: The root covers every path
  routes:
    - {name: root, prefix: /}
  requests:
    GET x.io/: root
    GET x.io/a: root
    GET x.io//: root
    GET x.io//a: root

- story: An exact path is equal byte for byte
  routes:
    - {name: a, exact: /a}
    - {name: slash, exact: /b/}
  requests:
    GET x.io/a: a
    GET x.io/a/: "404"
    GET x.io/b/: slash
    GET x.io/b: "404"

- story: The key decides, not the form of the match
  routes:
    - {name: short, prefix: /a}
    - {name: long, prefix: /a/b}
    - {name: exact, exact: /a/b/c}
    - {name: root, prefix: /}
  requests:
    GET x.io/a/b/c: short
    GET x.io/a/b: short
    GET x.io/c: root

- story: The next match is tried when conditions do not hold
  routes:
    - {name: put, exact: /a, method: PUT}
    - {name: long, prefix: /a, method: POST}
    - {name: root, prefix: /}
  requests:
    PUT x.io/a: put
    POST x.io/a: long
    POST x.io/a/b: long
    GET x.io/a: root

- story: Claims are compared in their normal form, whatever their spelling
  routes:
    - {name: tilde, exact: /%7euser}
    - {name: umlaut, exact: /ü}
    - {name: space, exact: /a b}
    - {name: percent, exact: /100%}
    - {name: question, exact: "/what?"}
    - {name: lower, exact: /%c3%a4}
  requests:
    GET x.io/~user: tilde
    GET x.io/%7Euser: tilde
    GET x.io/%c3%bc: umlaut
    GET x.io/ü: umlaut
    GET x.io/a%20b: space
    GET x.io/100%25: percent
    GET x.io/what%3f: question
    GET x.io/what?: "404"
    GET x.io/%C3%A4: lower

- story: An unmatchable path matches nothing
  routes:
    - {name: dots, exact: /a/../b}
    - {name: rest, prefix: /}
  requests:
    GET x.io/a/../b: rest
    GET x.io/b: rest
