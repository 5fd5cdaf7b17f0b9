story: A limit can count all clients together, and each issuer can skip the audience check.
services: {a/web: [10.0.0.1]}
gatewayApi:
  RoutePolicy/a/p:
    limits: {allClients: true, rates: [{requests: 100}]}
    jwt:
      issuer: one
      audiences: [shop]
      jwks: &keys {url: "https://id.x.io/keys"}
      additionalIssuers: [{issuer: two, skipAudienceCheck: true, jwks: *keys}]
ingresses:
- {name: a/i, annotations: {scalws.io/policy: p}, rules: [h.x.io / Prefix web:80]}
expect:
  resources:
    policy/a/p/...:
      limits: {key: allClients}
      jwt: {audiences: [shop], skipAudienceCheck: null, additionalIssuers: [{audiences: [], skipAudienceCheck: true}]}
