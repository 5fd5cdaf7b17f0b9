services: {demo/a: [10.0.0.1]}
ingresses: [{name: demo/a, annotations: {scalws.io/future: office}, rules: [h.x.io / Prefix a:80]}]
expect:
  hosts: {h.x.io: {owner: demo, certificates: [], routes: [prefix / -> disabled]}}
  findings: ["Ingress/demo/a Warning Rejected: annotation scalws.io/future: ... no such annotation"]
stories:
  An unknown scalws.io/ annotation rejects the Ingress: {}
  The same applies if that is the configured prefix: {fleet: {ingress: {annotationsPrefix: scalws.io}}}
