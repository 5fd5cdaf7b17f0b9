story: A resource backend keeps its path and returns 503.
objects:
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {namespace: demo, name: p}
  spec:
    ingressClassName: nginx
    rules:
    - host: h.x.io
      http: {paths: [{path: /, pathType: Prefix, backend: {resource: {apiGroup: x.io, kind: Bucket, name: b}}}]}
expect:
  hosts:
    h.x.io: {owner: demo, certificates: [], routes: [prefix / -> 503]}
  served: {Ingress/demo/p: Partly}
  findings: ["Ingress/demo/p Warning ResourceBackendUnsupported: spec.rules[0].http.paths[0].backend.resource"]
