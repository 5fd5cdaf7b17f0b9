story: The oldest namespace owns a host and its certificate; the other gets a warning.
services: {dev/api: [10.0.0.1], platform/org: [10.0.0.2]}
certificates: {dev/site: [api.x.io], platform/site2: [api.x.io]}
ingresses:
- {name: dev/api, created: 1, tls: [{hosts: [api.x.io], secretName: site}], rules: [api.x.io / Prefix api:80]}
- {name: platform/org, created: 2, tls: [{hosts: [api.x.io], secretName: site2}], rules: [api.x.io /organisation Prefix org:80]}
expect:
  hosts:
    api.x.io: {owner: dev, certificates: [dev/site], routes: [prefix / -> dev/api:80 (308 to https)]}
  findings: ["Ingress/platform/org Warning HostConflict: spec.rules[0].host: ... namespace dev, because Ingress dev/api"]
