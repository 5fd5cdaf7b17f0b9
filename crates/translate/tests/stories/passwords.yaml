story: Users come from a Secret and are sent as a secret file. Without a valid user, the Ingress is rejected.
services: {demo/web: [10.0.0.1]}
ingresses:
- {name: demo/a, annotations: {auth-type: basic, auth-secret: users, auth-realm: Staff}, rules: [h.x.io /a Prefix web:80]}
- {name: demo/open, rules: [h.x.io / Prefix web:80]}
stories:
  a byte order mark is not part of the first name:
    secrets: {demo/users: {auth: "\uFEFFann:{SHA}piGucRdTwGb7+i3S1svNik60+fw=\r\n"}}
    expect:
      users: ["ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw=\n"]
  only users and hashes leave the Secret, and other Ingresses stay public:
    secrets: {demo/users: {auth: "# staff\r\nann:{SHA}piGucRdTwGb7+i3S1svNik60+fw=:Ann\r\n\n", password: open-sesame}}
    expect:
      users: ["ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw=\n"]
      actions: {h.x.io prefix /a: {policies: [demo/a/access]}, h.x.io prefix /: {policies: null}}
      resources: {policy/demo/a/access: {basic: {realm: Staff}}}
      needs: {Ingress/demo/a: [host/..., host/..., fragment/..., pool/demo/web/80/, policy/demo/a/access]}
  plain, DES and too costly hashes are left out, and a user's first line counts:
    secrets:
      demo/users:
        auth: |
          ann:$apr1$abcdefgh$0123456789abcdefghijkl
          bob:{PLAIN}open-sesame
          bob:{SHA}piGucRdTwGb7+i3S1svNik60+fw=
          cat:abJnggxhB/yWI
          dan:$2b$31$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy
          eve:$5$rounds=999999999$s$fn6nUx.sE0fgz/VX03yrwL05pkenQ/0yTOmQ37f3fd4
          fay:$2b$05$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy
    expect:
      users: ["ann:$apr1$abcdefgh$0123456789abcdefghijkl\nfay:$2b$05$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy\n"]
      findings: ["Ingress/demo/a Warning AnnotationInvalid ... 4 of the users in Secret demo/users"]
  each key is a user:
    secrets: {demo/users: {ann: "{SHA}piGucRdTwGb7+i3S1svNik60+fw=\n", bob: open-sesame}}
    ingresses: [{name: demo/a, annotations: {auth-type: basic, auth-secret: users, auth-secret-type: auth-map}, rules: [h.x.io / Prefix web:80]}]
    expect:
      users: ["ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw=\n"]
      findings: ["Ingress/demo/a Warning AnnotationInvalid ... 1 of the users"]
  no Secret in this namespace:
    secrets: {other/users: {auth: "ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw="}}
    expect:
      users: []
      actions: &closed {h.x.io prefix /a: disabled, h.x.io prefix /: {action: {forward: {}}}}
      served: {Ingress/demo/a: Refused, Ingress/demo/open: Full}
      findings: ["Ingress/demo/a Warning Rejected ... Secret demo/users does not exist"]
  another key:
    secrets: {demo/users: {htpasswd: "ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw="}}
    expect: {actions: *closed, findings: ["Ingress/demo/a Warning Rejected ... demo/users is invalid: the key auth"]}
  no valid user:
    secrets: {demo/users: {auth: "ann:open-sesame"}}
    expect: {actions: *closed, findings: ["Ingress/demo/a Warning Rejected ... no user has"]}
