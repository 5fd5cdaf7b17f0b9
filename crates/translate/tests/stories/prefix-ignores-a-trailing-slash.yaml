story: A trailing slash in a prefix does not count; ImplementationSpecific is a prefix; in an exact path the slash counts.
services: {demo/a: [10.0.0.1], demo/b: [10.0.0.2]}
ingresses:
- name: demo/p
  rules: [shop.x.io /prefix/ Prefix a:80, shop.x.io /old/ ImplementationSpecific b:80, shop.x.io /exact/ Exact b:80]
expect:
  hosts:
    shop.x.io:
      owner: demo
      certificates: []
      routes: [exact /exact/ -> demo/b:80, prefix /prefix -> demo/a:80, prefix /old -> demo/b:80]
  members: {"demo/a:80": ["10.0.0.1:8080"], "demo/b:80": ["10.0.0.2:8080"]}
  backends: {"demo/a:80": ["10.0.0.1:8080"], "demo/b:80": ["10.0.0.2:8080"]}
  served: {Ingress/demo/p: Full}
