story: An Ingress names RoutePolicies, which add to its annotations and to the policies of its fleet.
services: {a/web: [10.0.0.1], a/next: [10.0.0.2], z/web: [10.0.9.1]}
secrets: {a/users: {auth: "ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw="}}
configMaps:
  a/keys: {jwks.json: '{"keys": [{"kty": "EC"}]}'}
  a/private: {jwks.json: '{"keys": [{"kty": "EC", "d": "x"}]}'}
  a/headers: {x-a: map, x-b: map}
stories:
  each issuer has its keys:
    gatewayApi:
      RoutePolicy/a/p:
        jwt:
          issuer: one
          audiences: [shop]
          jwks: {url: "https://id.x.io/"}
          additionalIssuers: [{issuer: two, audiences: [api], jwks: {configMapName: keys}}]
          requiredClaims: [{claim: a.b, values: [c]}]
          cookieName: token
        limits: {concurrent: 1, byClaim: sub, perRoute: true}
        rules: [{when: [{scheme: http}], respond: {statusCode: 403}}]
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: p}, rules: [h.x.io / Prefix web:80, h.x.io /.well-known/acme-challenge Prefix web:80]}
    expect:
      resources:
        policy/a/p/RoutePolicy:
          jwt: {additionalIssuers: [{issuer: two, keys: {remote: null}}], requiredClaims: [{claim: a.b, values: [c]}], cookie: token}
          limits: {key: {claim: sub}, perRoute: true}
          rules: [{when: [{test: https, not: true}]}]

  every field reaches the resource, and paths without authentication keep the rest:
    fleet: {tenancy: {allowedResponseHeaders: [X-A, x-b]}}
    gatewayApi:
      RoutePolicy/a/p:
        allowSourceRanges: [10.0.0.0/8]
        denySourceRanges: [10.6.6.6]
        satisfy: Any
        basicAuth: {secretName: users, realm: Staff}
        externalAuth: {url: "http://sso.x.io:81/auth", method: POST, signinURL: /in, responseHeaders: [X-Email], alwaysSetCookie: true}
        authRequestHeaders: {set: [{name: X-Key, value: k}]}
        jwt: {issuer: id, audiences: [shop], jwks: {url: "https://id.x.io:8443?v=1"}, claimsToHeaders: [{claim: sub, header: X-User}]}
        limits: {rates: [{requests: 10}]}
        cors: {allowOrigins: ["https://*.X.io"], allowMethods: [GET, PUT], exposeHeaders: [x-a]}
        maxBodyBytes: 10
        requestHeaders: {set: [{name: X-Team, value: "$$1 $host"}], remove: [X-Debug, x-team]}
        responseHeaders: {remove: [X-A], add: [{name: X-B, value: b, onlyOnSuccess: true}]}
        rules:
        - {when: [{host: {exact: [Old.x.io]}}, {methods: [GET], not: true}], redirect: {url: "https://new.x.io$request_uri"}}
        - {when: [{header: {name: User-Agent, regex: [bot]}}, {sourceRanges: [10.1.0.0/16]}], respond: {statusCode: 403}}
      RoutePolicy/a/unused: {denySourceRanges: [10.0.0.0/8]}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: p}, rules: [h.x.io / Prefix web:80, h.x.io /.well-known/acme-challenge Prefix web:80]}
    expect:
      conditions: []
      actions:
        h.x.io prefix /: {policies: [a/p/RoutePolicy], action: {forward: {options: {bodyBytes: 10}}}}
        h.x.io prefix /.well-known/acme-challenge: {policies: [a/p/RoutePolicy], authExemptions: [[a/p/RoutePolicy, acmeChallenges]]}
      resources:
        policy/a/unused...: null
        policy/a/p/RoutePolicy:
          allow: [10.0.0.0/8]
          deny: [10.6.6.6/32]
          satisfy: any
          basic: {realm: Staff}
          external:
            {pool: a/sso.x.io/81/dns, host: sso.x.io, target: [{text: /auth}], method: POST, secretHeaders: ..., responseHeaders: [x-email], signin: {}, alwaysSetCookie: true}
          jwt: {keys: {remote: {pool: a/id.x.io/8443/dns-tls, host: "id.x.io:8443", target: "/?v=1"}}, claimHeaders: [[sub, x-user]]}
          limits: {rates: [{requests: 10, seconds: 1, burst: 0}], status: 429}
          cors: {origins: ["https://*.x.io"], methods: "GET, PUT", expose: x-a, gatewayApi: true}
          responseHeaders: [{name: x-a, value: null}, {name: x-b, append: true, onlyOnSuccess: true}]
          rules:
          - {when: [{test: {host: [{exact: old.x.io}]}}, {test: {method: [GET]}, not: true}], status: 302, location: {}}
          - {when: [{test: {header: [user-agent, [{regex: bot}]]}}, {test: {client: [10.1.0.0/16]}}], status: 403}
  policies come after the lists of the fleet and before the annotations, and a rule never precedes global auth:
    fleet: {blockedUserAgents: [bot], globalAuth: {url: "http://sso.x.io/"}, defaultAllowSourceRanges: [10.0.0.0/8]}
    gatewayApi:
      RoutePolicy/a/list: {allowSourceRanges: [0.0.0.0/0], satisfy: Any, jwt: {issuer: i, audiences: [a], jwks: {configMapName: keys}}}
      RoutePolicy/a/rule: {rules: [{respond: {statusCode: 200}}]}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: list, limit-rps: 1}, rules: [h.x.io /i Prefix web:80]}
    - {name: a/j, annotations: {scalws.io/policy: "rule, list,rule"}, rules: [h.x.io /j Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /i: {policies: [scalws/default/fleet-allow, scalws/default/fleet-agents, a/list/RoutePolicy, a/i/access, scalws/default/fleet-auth]}
        h.x.io prefix /j: {policies: [scalws/default/fleet-allow, scalws/default/fleet-agents, scalws/default/fleet-auth, a/rule/RoutePolicy, a/list/RoutePolicy]}
      resources:
        policy/scalws/default/fleet-agents: {rules: [{when: [{test: {header: [user-agent, [{regex: bot}]]}}], status: 403}]}
  the smallest stated body size applies:
    gatewayApi: {RoutePolicy/a/any: {maxBodyBytes: 0}, RoutePolicy/a/big: {maxBodyBytes: 5000000}}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: any}, rules: [h.x.io /i Prefix web:80]}
    - {name: a/j, annotations: {scalws.io/policy: "any,big"}, rules: [h.x.io /j Prefix web:80]}
    - {name: a/k, annotations: {scalws.io/policy: big, proxy-body-size: 1m}, rules: [h.x.io /k Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /i: {policies: null, action: {forward: {options: {bodyBytes: 0}}}}
        h.x.io prefix /j: {action: {forward: {options: {bodyBytes: 5000000}}}}
        h.x.io prefix /k: {action: {forward: {options: null}}}
  a policy that is missing, invalid, in another namespace or not allowed rejects only its Ingresses:
    gatewayApi:
      RoutePolicy/z/theirs: {}
      RoutePolicy/a/typo: {basicAuht: {secretName: users}}
      RoutePolicy/a/secret: {basicAuth: {secretName: gone}}
      RoutePolicy/a/private: {jwt: {issuer: i, audiences: [a], jwks: {configMapName: private}}}
      RoutePolicy/a/header: {responseHeaders: {remove: [Strict-Transport-Security]}}
    ingresses:
    - {name: a/open, rules: [h.x.io / Prefix web:80]}
    - {name: a/i, annotations: {scalws.io/policy: theirs}, rules: [h.x.io /i Prefix web:80]}
    - {name: a/j, annotations: {scalws.io/policy: z/theirs}, rules: [h.x.io /j Prefix web:80]}
    - {name: a/k, annotations: {scalws.io/policy: ""}, rules: [h.x.io /k Prefix web:80]}
    - {name: a/l, annotations: {scalws.io/policy: "typo,secret,private"}, rules: [h.x.io /l Prefix web:80]}
    - {name: a/m, annotations: {scalws.io/policy: header}, rules: [h.x.io /m Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /: {action: {forward: {}}}
        h.x.io prefix /i: disabled
        h.x.io prefix /j: disabled
        h.x.io prefix /k: disabled
        h.x.io prefix /l: disabled
        h.x.io prefix /m: disabled
      conditions:
      - RoutePolicy/a/private Accepted=false Invalid
      - RoutePolicy/a/private ResolvedRefs=false RefNotFound
      - RoutePolicy/a/secret Accepted=false Invalid
      - RoutePolicy/a/secret ResolvedRefs=false RefNotFound
      - RoutePolicy/a/typo Accepted=false Invalid
      findings:
      - "Ingress/a/i Warning Rejected: annotation scalws.io/policy: RoutePolicy a/theirs does not exist"
      - Ingress/a/j Warning Rejected ... in the namespace of the Ingress
      - Ingress/a/k Warning Rejected ... 1 to 8 RoutePolicies
      - "Ingress/a/l Warning Rejected ... RoutePolicy a/typo: spec.basicAuht: unknown field"
      - "Ingress/a/l Warning Rejected ... RoutePolicy a/secret: spec.basicAuth.secretName: Secret a/gone does not exist"
      - Ingress/a/l Warning Rejected ... contains a private or symmetric key
      - Ingress/a/m Warning Rejected ... allowedResponseHeaders
      - "RoutePolicy/a/typo Warning Rejected: spec.basicAuht"
      - RoutePolicy/a/secret Warning ReferenceInvalid
      - RoutePolicy/a/private Warning ReferenceInvalid
  authRequestHeaders join those of auth-url, and the first policy takes precedence:
    gatewayApi:
      RoutePolicy/a/one: {authRequestHeaders: {set: [{name: X-A, value: one}]}}
      RoutePolicy/a/two: {authRequestHeaders: {set: [{name: X-A, value: two}], remove: [Cookie]}}
    ingresses:
    - name: a/i
      annotations: {scalws.io/policy: "one,two", auth-url: "http://sso.x.io/", auth-proxy-set-headers: headers}
      rules: [h.x.io / Prefix web:80]
    expect:
      actions: {h.x.io prefix /: {policies: [a/i/access]}}
      users: ['[["x-b",[{"text":"map"}]],["cookie",[]],["x-a",[{"text":"one"}]]]']
  passthrough gets address lists, and is rejected with anything that needs HTTP to deny:
    fleet: {blockedUserAgents: [bot]}
    gatewayApi:
      RoutePolicy/a/list: {allowSourceRanges: [10.0.0.0/8], maxBodyBytes: 1}
      RoutePolicy/a/rule: {rules: [{respond: {statusCode: 403}}]}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: list, ssl-passthrough: true}, rules: [h.x.io / Prefix web:80]}
    - {name: a/j, annotations: {scalws.io/policy: rule, ssl-passthrough: true}, rules: [j.x.io / Prefix web:80]}
    expect:
      actions: {j.x.io prefix /: disabled}
      resources:
        host/tcp/443/h.x.io: {tls: {passthrough: {policies: [a/list/RoutePolicy]}}}
        host/tcp/443/j.x.io: {tls: {passthrough: null}}
      findings:
      - Ingress/a/i Note Passthrough ... only the address lists
      - Ingress/a/j Warning Rejected ... cannot be enforced on passthrough connections
  a canary is not served with a policy that its main Ingress lacks:
    gatewayApi: {RoutePolicy/a/p: {allowSourceRanges: [10.0.0.0/8]}}
    ingresses:
    - {name: a/i, annotations: {scalws.io/policy: p}, rules: [h.x.io /i Prefix web:80]}
    - {name: a/j, rules: [h.x.io /j Prefix web:80]}
    - {name: a/ci, annotations: {canary: true, canary-weight: 5}, rules: [h.x.io /i Prefix next:80]}
    - {name: a/cj, annotations: {canary: true, canary-weight: 5, scalws.io/policy: p}, rules: [h.x.io /j Prefix next:80]}
    expect:
      actions:
        h.x.io prefix /i: {policies: [a/p/RoutePolicy], action: {forward: {options: {canary: {}}}}}
        h.x.io prefix /j: {action: {forward: {options: null}}}
      findings: [Ingress/a/cj Warning Rejected ... only the access control of Ingress a/j]
