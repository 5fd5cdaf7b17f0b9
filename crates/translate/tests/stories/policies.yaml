story: An Ingress has one policy for all its routes, in addition to the fleet's policies.
services: {demo/web: [10.0.0.1]}
stories:
  all hosts, redirects and the default backend share one policy:
    ingresses:
    - name: demo/a
      annotations: {limit-rps: 2, enable-cors: true, denylist-source-range: 10.0.0.0/8, permanent-redirect: "https://y.io"}
      rules: [h.x.io /a Prefix web:80, i.x.io /b Prefix web:80]
      default: web:80
    - {name: demo/b, annotations: {limit-rps: 2}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a: &own {policies: [demo/a/access]}
        h.x.io prefix /: *own
        i.x.io prefix /b: *own
        "* prefix /": null
        h.x.io prefix /b: {policies: [demo/b/access]}
      resources: {policy/demo/a/access: {deny: [10.0.0.0/8], limits: {rates: [{requests: 2}]}, cors: {origins: ["*"]}}}
      findings: [Ingress/demo/a Warning DefaultBackendNotServed]
  own lists replace the defaults of the fleet, but not what it blocks:
    fleet: {blockedSourceRanges: [192.0.2.0/24], defaultAllowSourceRanges: [10.0.0.0/8], defaultDenySourceRanges: [10.9.0.0/16]}
    ingresses:
    - {name: demo/a, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {allowlist-source-range: 192.0.0.0/8, denylist-source-range: 192.1.0.0/16}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a: {policies: [scalws/default/fleet-deny, scalws/default/fleet-allow]}
        h.x.io prefix /b: {policies: [demo/b/access]}
      resources:
        listener/tcp/80: {options: {blocked: [192.0.2.0/24]}}
        listener/tcp/443: {options: {blocked: [192.0.2.0/24]}}
        policy/scalws/default/fleet-allow: {allow: [10.0.0.0/8], deny: null}
  satisfy any takes in the allow list of the fleet, and never its authentication:
    fleet: {globalAuth: {url: "https://sso.x.io/check"}, defaultAllowSourceRanges: [10.0.0.0/8]}
    ingresses: [{name: demo/a, annotations: {satisfy: any, auth-url: "http://$host/yes"}, rules: [h.x.io /a Prefix web:80]}]
    expect:
      actions: {h.x.io prefix /a: {policies: [demo/a/access, scalws/default/fleet-auth], authExemptions: null}}
      resources:
        policy/demo/a/access: {satisfy: any, allow: [10.0.0.0/8], external: {pool: null}}
        policy/scalws/default/fleet-auth: {external: {pool: scalws/sso.x.io/443/dns-tls-fleet}}
        pool/scalws/sso.x.io/443/dns-tls-fleet: {tls: {serverName: sso.x.io, insecureSkipVerify: null}}
  a permitted namespace opts out:
    fleet: {globalAuth: {url: "http://sso.x.io/"}, tenancy: {globalAuthOptOut: [demo]}}
    ingresses: [{name: demo/a, annotations: {enable-global-auth: false}, rules: [h.x.io /a Prefix web:80]}]
    expect: {actions: {h.x.io prefix /a: &optedOut {policies: [scalws/default/fleet-auth], authExemptions: [[scalws/default/fleet-auth, all]]}}}
  passthrough is no way around the authentication of the fleet:
    fleet: {globalAuth: {url: "http://sso.x.io/"}}
    ingresses: [{name: demo/a, annotations: {ssl-passthrough: true}, rules: [h.x.io / Prefix web:80]}]
    expect:
      resources: {host/tcp/443/h.x.io: {tls: {passthrough: null}}}
      findings: ["Ingress/demo/a Warning Rejected ... enable-global-auth"]
  only what lies below an exempt path is exempt:
    fleet: {globalAuth: {url: "http://sso.x.io/"}, noAuthPaths: [/open], ingress: {noRedirectPaths: [/open/]}}
    ingresses:
    - name: demo/a
      annotations: {force-ssl-redirect: true, auth-url: "http://auth.x.io/", allowlist-source-range: 10.0.0.0/8}
      rules: [h.x.io /open Prefix web:80, h.x.io /open/x Exact web:80, h.x.io /opener Prefix web:80]
    - {name: demo/rewritten, annotations: {rewrite-target: /$1}, rules: [r.x.io /open/(.*) ImplementationSpecific web:80]}
    - {name: demo/either, annotations: {use-regex: true}, rules: [e.x.io /open/|/admin ImplementationSpecific web:80]}
    expect:
      actions:
        h.x.io prefix /open: &exempt {policies: [demo/a/access, scalws/default/fleet-auth], authExemptions: [[demo/a/access, all], [scalws/default/fleet-auth, all]], toHttps: null}
        h.x.io exact /open/x: *exempt
        h.x.io prefix /opener: {policies: [demo/a/access, scalws/default/fleet-auth], authExemptions: null, toHttps: {}}
        r.x.io ...: &asked {policies: [scalws/default/fleet-auth], authExemptions: null}
        e.x.io ...: *asked
      findings: [Ingress/demo/a Note RedirectedToHttps ... trustedProxies]
  in regex mode an exempt path would match longer names too:
    fleet: {globalAuth: {url: "http://sso.x.io/"}, noAuthPaths: [/open]}
    ingresses:
    - {name: demo/a, rules: [h.x.io /open Prefix web:80, h.x.io /open/x Prefix web:80]}
    - {name: demo/b, annotations: {use-regex: true}, rules: [h.x.io /b.* ImplementationSpecific web:80]}
    expect:
      resources: {fragment/Ingress/demo/a/h.x.io: {actions: [*asked, *optedOut]}}
      findings: [Ingress/demo/a Note RegexMode]
  in a permitted namespace, only an own authentication service replaces that of the fleet:
    fleet: {globalAuth: {url: "http://sso.x.io/"}, tenancy: {globalAuthOptOut: [demo]}}
    ingresses:
    - {name: demo/a, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {auth-url: "http://auth.x.io/"}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a: {policies: [scalws/default/fleet-auth], authExemptions: null}
        h.x.io prefix /b: {policies: [demo/b/access, scalws/default/fleet-auth], authExemptions: [[scalws/default/fleet-auth, all]]}
  without satisfy any or without credentials, the allow list of the fleet stays a policy of its own:
    fleet: {defaultAllowSourceRanges: [10.0.0.0/8]}
    ingresses:
    - {name: demo/a, annotations: {auth-url: "http://auth.x.io/"}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {satisfy: any}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a: {policies: [scalws/default/fleet-allow, demo/a/access]}
        h.x.io prefix /b: {policies: [scalws/default/fleet-allow]}
