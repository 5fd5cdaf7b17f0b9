story: Annotations determine the action of a route.
services: {demo/web: [10.0.0.1], demo/pages: [10.0.0.2], scalws/pages: [10.0.0.3]}
stories:
  the redirect to https leads to the public port:
    fleet: {ingress: {redirectStatusCode: 301, defaults: {forceSSLRedirect: true}}, publicPorts: {https: 30443}}
    ingresses:
    - {name: demo/a, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {preserve-trailing-slash: true}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions: {h.x.io prefix /a: {toHttps: {status: 301, port: 30443, trimSlash: true}}, h.x.io prefix /b: {toHttps: {trimSlash: null}}}
      findings: [Ingress/demo/a Note RedirectedToHttps ... trustedProxies, Ingress/demo/b Note RedirectedToHttps ... trustedProxies]
  a rewrite is not for the default backend:
    ingresses:
    - {name: demo/a, annotations: {rewrite-target: "/$1?v=2?", x-forwarded-prefix: /a}, rules: [h.x.io /a/(.*) ImplementationSpecific web:80], default: "web:80"}
    expect:
      resources:
        fragment/Ingress/demo/a/h.x.io:
          actions:
          - action:
              forward:
                path: {template: [{text: /}, {group: 1}]}
                options: {query: [{text: v=2}], computedHeaders: [[x-forwarded-prefix, [{text: /a}]]]}
          - action: {forward: {path: null, options: null}}
  a rewrite that loses the rest of the path, and one that does nothing:
    ingresses:
    - {name: demo/a, annotations: {rewrite-target: /}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {rewrite-target: /, x-forwarded-prefix: /b}, rules: [i.x.io / Prefix web:80]}
    expect:
      actions: {i.x.io prefix /: {action: {forward: {path: null, options: null}}}}
      findings: [Ingress/demo/a Note PathReplaced ... /a(/|$)(.*), Ingress/demo/b Warning AnnotationIgnored ... x-forwarded-prefix]
  redirects need no Service and no path, and are not for the hosts of others:
    ingresses:
    - {name: demo/a, annotations: {permanent-redirect: "https://y.io$request_uri"}, rules: [h.x.io /a Prefix none:80], default: "web:80"}
    - {name: demo/b, annotations: {rewrite-target: "https://y.io/$1"}, rules: [i.x.io /(.*) ImplementationSpecific none:80]}
    - {name: demo/c, annotations: {temporal-redirect: "https://y.io"}, rules: [j.x.io]}
    expect:
      actions:
        h.x.io prefix /a: &moved {action: {redirectTo: {status: 301, url: {origin: [{text: "https://y.io"}], target: [target]}}}}
        h.x.io prefix /: *moved
        "* prefix /": {action: {forward: {}}}
        i.x.io ...: &found {action: {redirectTo: {status: 302}}}
        j.x.io prefix /: *found
  timeouts, retries, Host and logging apply per Ingress:
    ingresses:
    - name: demo/a
      annotations:
        {proxy-read-timeout: 9, proxy-next-upstream-tries: 1, proxy-body-size: 2k, enable-access-log: false, upstream-vhost: "$service_name.$namespace:$service_port"}
      rules: [h.x.io /a Prefix web:http]
    - {name: demo/b, annotations: {upstream-vhost: in.$host}, rules: [h.x.io /b Prefix web:80]}
    - {name: demo/c, rules: [h.x.io /c Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a:
          action: {forward: {timeouts: {idleMs: 9000}, retries: 0, host: "web.demo:80", options: {bodyBytes: 2048}}}
          recording: {unlogged: true}
        h.x.io prefix /b: {action: {forward: {options: {computedHeaders: [[host, [{text: in.}, host]]]}}}}
        h.x.io prefix /c: {action: {forward: {timeouts: null, retries: null, host: null, options: null}}, recording: null}
  the cookie has the path of the route, if a browser can match that:
    ingresses:
    - {name: demo/a, annotations: {affinity: cookie}, rules: [h.x.io /a/ Prefix web:80, i.x.io /a;b Prefix web:80]}
    - {name: demo/b, annotations: {affinity: cookie, use-regex: true}, rules: [j.x.io /b.* ImplementationSpecific web:80]}
    expect:
      actions:
        h.x.io ...: {action: {forward: {options: {balancing: {cookie: {path: /a}}}}}}
        i.x.io ...: &root {action: {forward: {options: {balancing: {cookie: {path: /}}}}}}
        j.x.io ...: *root
  a mirror, but not at a metadata service:
    ingresses:
    - {name: demo/a, annotations: {mirror-target: "https://copy.y.io:8443$request_uri"}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {mirror-target: "http://169.254.169.254/"}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a:
          action: {forward: {options: {mirrors: [{pool: demo/copy.y.io/8443/dns-tls, host: [{text: "copy.y.io:8443"}], target: [target]}]}}}
      findings: [Ingress/demo/b Warning Rejected ... link-local]
  error pages come from the Ingress's own default backend, else from that of the fleet:
    fleet: {defaultBackend: {serviceName: pages}}
    ingresses:
    - {name: demo/a, annotations: {default-backend: pages, custom-http-errors: 404}, rules: [h.x.io /a Prefix none:80]}
    - {name: demo/b, annotations: {custom-http-errors: 404, disable-proxy-intercept-errors: true}, rules: [h.x.io /b Prefix web:80]}
    - {name: demo/c, rules: [h.x.io /c Prefix web:80]}
    expect:
      actions:
        h.x.io prefix /a:
          action:
            forward:
              shares: [{status: {status: 503}}]
              options:
                errorPages:
                  pool: demo/pages/80/
                  statuses: [404]
                  whenEmpty: true
                  headers: [[x-namespace, demo], [x-ingress-name, a], [x-service-name, none], [x-service-port, "80"]]
        h.x.io prefix /b: {action: {forward: {options: {errorPages: {pool: scalws/pages/80/, onlyOwn: true, whenEmpty: null}}}}}
        h.x.io prefix /c: &plain {action: {forward: {options: null}}}
      findings: [Ingress/demo/a Warning ServiceNotFound]
  no backend serves the error pages:
    ingresses:
    - {name: demo/a, annotations: {default-backend: none}, rules: [h.x.io /a Prefix web:80]}
    - {name: demo/b, annotations: {custom-http-errors: 404}, rules: [h.x.io /b Prefix web:80]}
    expect:
      actions: {h.x.io prefix /a: *plain, h.x.io prefix /b: *plain}
      findings: [Ingress/demo/a Warning ServiceNotFound ... demo/none, Ingress/demo/b Warning AnnotationIgnored ... default-backend]
