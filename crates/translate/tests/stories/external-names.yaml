story: The target port if it is a number, else the Service's port; names that point back at the proxy are refused.
fleet: {tenancy: {externalNames: [demo]}}
objects:
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: ext}, spec: {type: ExternalName, externalName: Ext.Example.net., ports: [{name: http, port: 80, targetPort: 443}]}}
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: named}, spec: {type: ExternalName, externalName: api.example.net, ports: [{name: http, port: 8080}]}}
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: bare}, spec: {type: ExternalName, externalName: bare.example.net}}
- {apiVersion: v1, kind: Service, metadata: {namespace: demo, name: loop}, spec: {type: ExternalName, externalName: localhost, ports: [{name: http, port: 80}]}}
ingresses:
- {name: demo/p, rules: [a.x.io / Prefix ext:http, b.x.io / Prefix named:http, c.x.io / Prefix bare:9000, d.x.io / Prefix loop:http]}
expect:
  external: {"demo/ext:80": "ext.example.net:443", "demo/named:8080": "api.example.net:8080", "demo/bare:9000": "bare.example.net:9000"}
  members: {}
  served: {Ingress/demo/p: Partly, ProxyFleet/scalws/default: Full}
  findings: ["Ingress/demo/p Warning ExternalNameRefused: ... \"localhost\", which is not allowed"]
