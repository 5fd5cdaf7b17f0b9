story: An invalid access control setting makes every Ingress fail closed; the listeners remain.
services: {demo/web: [10.0.0.1], scalws/pages: [10.0.0.3]}
ingresses:
- {name: demo/a, rules: [h.x.io /a Prefix web:80]}
- {name: demo/b, annotations: {ssl-redirect: false}, rules: [h.x.io /b Prefix web:80]}
expect:
  hosts: {h.x.io: {owner: demo, certificates: [], routes: [prefix /a -> disabled, prefix /b -> disabled]}}
  resources: {listener/tcp/80: {protocol: http}, listener/tcp/443: {protocol: tls}}
  findings:
  - Ingress/demo/a Warning Rejected ... of ProxyFleet scalws/default is invalid
  - Ingress/demo/b Warning Rejected ... of ProxyFleet scalws/default is invalid
  - ProxyFleet/scalws/default Warning SettingInvalid ... every Ingress and route of the fleet returns 503
stories:
  one bad entry of a list: {fleet: {blockedSourceRanges: [10.0.0.0/8, 10.0.0.0/33], defaultBackend: {serviceName: pages}}}
  a string instead of a list: {fleet: {defaultAllowSourceRanges: 10.0.0.0/8}}
  a mistyped name: {fleet: {blockedSource: [10.0.0.0/8]}}
  the name that it had in ingress-nginx: {fleet: {block-cidrs: 10.0.0.0/8}}
  a list in the wrong place: {fleet: {default: {denylistSourceRange: [10.0.0.0/8]}}}
  authentication without a service: {fleet: {globalAuth: {method: GET}}}
  authentication with an unknown variable: {fleet: {globalAuth: {url: "http://auth.example.net/$nosuch"}}}
  a prefix under which no annotation would be read: {fleet: {ingress: {annotationsPrefix: example.com/}}}
  a load balancer that would count as the client: {fleet: {forwarded: {trustedProxies: [lb]}}}
  a likely wrong name: {fleet: {blockedSources: [10.0.0.0/8]}}
  the name of an annotation among the defaults: {fleet: {ingress: {defaults: {allowlistSourceRange: [10.0.0.0/8]}}}}
  all settings under a mistyped name:
    objects:
    - apiVersion: scalws.io/v1alpha1
      kind: ProxyFleet
      metadata: {namespace: scalws, name: default}
      spec: {workload: {kind: Deployment, name: local}, setings: {blockedSourceRanges: [10.0.0.0/8]}}
