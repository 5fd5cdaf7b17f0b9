story: Ingresses and routes can send to the cluster IP, unless there is none or it leads to a forbidden endpoint.
services: {a/headless: [10.0.0.1]}
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: a, name: web}, spec: {clusterIP: 10.96.0.1, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {namespace: a, name: bad}, spec: {clusterIP: 10.96.0.2, ports: [{port: 80}]}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {namespace: a, name: bad-1, labels: {kubernetes.io/service-name: bad}}
  addressType: IPv4
  endpoints: [{addresses: [169.254.169.254]}, {addresses: [10.0.0.2]}]
  ports: [{port: 80}]
stories:
  routes, where the most specific policy wins:
    gatewayApi:
      Gateway/a/g: {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: h.x.io}]}
      HTTPRoute/a/r:
        parentRefs: [{name: g}]
        rules:
        - {backendRefs: [&web {name: web, port: 80}, {name: headless, port: 80}, {name: bad, port: 80}]}
        - {matches: [{path: {value: /pods}}], backendRefs: [*web], filters: [{type: ExtensionRef, extensionRef: {group: scalws.io, kind: RoutePolicy, name: pods}}]}
      RoutePolicy/a/mesh: {backendAddress: ClusterIP, targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g}]}
      RoutePolicy/a/pods: {backendAddress: Endpoints}
    expect:
      actions:
        h.x.io:80 prefix /:
          action: {forward: {shares: [{pool: {name: a/web/80/ip}}, {pool: {name: a/headless/80/}}, {pool: {name: a/bad/80/}}]}}
          sources: [{level: gateway, policy: [a, mesh], settings: [backendAddress]}]
        h.x.io:80 prefix /pods: {action: {forward: {shares: [{pool: {name: a/web/80/}}]}}}
      members: {"a/web.cluster-ip:80": ["10.96.0.1:80"], "a/web:80": [], "a/headless:80": ["10.0.0.1:8080"], "a/bad:80": ["10.0.0.2:80"]}
      findings: [HTTPRoute/a/r Warning EndpointRefused]

  Ingresses, where the annotation wins over a policy, and a policy over the fleet:
    fleet: {ingress: {defaults: {serviceUpstream: true}}}
    gatewayApi:
      RoutePolicy/a/mesh: {backendAddress: ClusterIP}
      RoutePolicy/a/pods: {backendAddress: Endpoints}
    ingresses:
    - {name: a/first, annotations: {scalws.io/policy: "mesh,pods"}, rules: [h.x.io /first Prefix web:80]}
    - {name: a/pods, annotations: {scalws.io/policy: pods}, rules: [h.x.io /pods Prefix web:80]}
    - {name: a/own, annotations: {scalws.io/policy: mesh, service-upstream: false}, rules: [h.x.io /own Prefix web:80]}
    - {name: a/bad, annotations: {service-upstream: true}, rules: [h.x.io /bad Prefix bad:80]}
    expect:
      actions:
        h.x.io prefix /first: {action: {forward: {shares: [{pool: {name: a/web/80/ip}}]}}}
        h.x.io prefix /pods: {action: {forward: {shares: [{pool: {name: a/web/80/}}]}}}
        h.x.io prefix /own: {action: {forward: {shares: [{pool: {name: a/web/80/}}]}}}
        h.x.io prefix /bad: {action: {forward: {shares: [{pool: {name: a/bad/80/}}]}}}
      findings: [Ingress/a/bad Warning EndpointRefused]
