# auth-cache-key and auth-cache-duration apply only to the auth-url of their own Ingress.
services: {a/web: [10.0.0.1]}
stories:
  globalAuth and a RoutePolicy are not cached:
    fleet: {globalAuth: {url: "http://sso.y.io/"}}
    gatewayApi: {RoutePolicy/a/p: {externalAuth: {url: "http://own.y.io/"}}}
    ingresses:
    - name: a/i
      annotations: {auth-url: "http://own.y.io/", auth-cache-key: "$remote_user:$cookie_id", scalws.io/policy: p}
      rules: [h.x.io / Prefix web:80]
    expect:
      resources:
        policy/a/i/access:
          external: {cache: {key: [{header: authorization}, {text: ":"}, {cookie: id}], lifetimesMs: [[200, 300000], [202, 300000], [401, 300000]]}}
        policy/a/p/RoutePolicy: {external: {cache: null}}
        policy/scalws/default/fleet-auth: {external: {cache: null}}
  errors are not cached, and nothing is with a mistake or without a key:
    ingresses:
    - name: a/a
      annotations: {auth-url: "http://own.y.io/", auth-cache-key: $host, auth-cache-duration: "403 404 500 1m 30s, 1h"}
      rules: [h.x.io /a Prefix web:80]
    - {name: a/b, annotations: {auth-url: "http://own.y.io/", auth-cache-key: $host, auth-cache-duration: 200 1sec}, rules: [h.x.io /b Prefix web:80]}
    - {name: a/c, annotations: {auth-url: "http://own.y.io/", auth-cache-duration: 200 1s}, rules: [h.x.io /c Prefix web:80]}
    expect:
      resources:
        policy/a/a/access: {external: {cache: {lifetimesMs: [[403, 90000], [200, 3600000]]}}}
        policy/a/b/access: {external: {cache: null}}
        policy/a/c/access: {external: {cache: null}}
      findings:
      - Ingress/a/b Warning AnnotationInvalid ... the feature is disabled
      - Ingress/a/c Warning AnnotationIgnored ... requires auth-cache-key
