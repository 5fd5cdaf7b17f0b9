story: Ingresses of the same age, or without a time, go by namespace and name.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2]}
ingresses:
- {name: demo/b, rules: [h.x.io /p Prefix b:80]}
- {name: demo/a, rules: [h.x.io /p/ Prefix a:80]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix /p -> demo/a:80, prefix /p -> demo/b:80]}
  findings: ["Ingress/demo/b Warning PathConflict: ... Ingress demo/a"]
