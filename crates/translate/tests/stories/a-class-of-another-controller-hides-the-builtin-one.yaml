story: The built-in IngressClass nginx exists only while the cluster has no class of that name.
services: {demo/web: [10.0.0.1]}
objects:
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
ingresses:
- {name: demo/p, rules: [h.x.io / Prefix web:80]}
expect:
  hosts: {}
  served: {}
