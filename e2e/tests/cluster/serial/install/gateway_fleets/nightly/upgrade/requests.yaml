# The requests for each route, and their outcomes in every phase. requests.rs describes the fields.

# examples/shop
- route: Ingress shop/storefront
  certificate: shop/shop-tls
  requests:
  - url: https://shop.example.com/
    backends: [shop/web]
    responseHeaders:
      strict-transport-security: max-age=63072000; includeSubDomains; preload
      x-fleet: shared
      x-frame-options: DENY
  - {url: "https://shop.example.com/api/orders", backends: [shop/api]}
  - {url: "https://shop.example.com/api/health", backends: [shop/web]}
  - {url: "http://shop.example.com/", status: 308, responseHeaders: {location: "https://shop.example.com/"}}
- route: Ingress shop/partners
  certificate: shop/shop-tls
  requests:
  - {url: "https://mia.shop.example.com/", backends: [shop/web]}
- route: Ingress shop/assets
  requests:
  - {url: "http://assets.example.com/logo.svg", backends: [shop/assets]}
  - {url: "https://assets.example.com/logo.svg", backends: [shop/assets]}
  # The settings of the fleet.
  - {url: "http://assets.example.com/", headers: {accept-encoding: gzip}, status: 200, responseHeaders: {content-encoding: gzip}}
  - {url: "https://assets.example.com/blocked", headers: {x-forwarded-for: 203.0.113.66}, status: 403}
  - {url: "http://assets.example.com/denied", headers: {x-forwarded-for: 203.0.113.130}, status: 403}
  - {url: "http://assets.example.com/bot", headers: {user-agent: badbot/1.0}, status: 403}
  - {url: "http://assets.example.com/logged-out", headers: {cookie: denied-by=platform/login}, status: 401}
  - {url: "http://assets.example.com/.git/config", status: 404}
- route: HTTPRoute shop/preview
  certificate: shop/preview-tls
  requests:
  - {url: "https://preview.example.com/", backends: [shop/web, shop/web-next]}
  - {url: "http://preview.example.com/", headers: {x-version: next}, backends: [shop/web-next]}
- route: HTTPRoute shop/preview-api
  certificate: shop/preview-tls
  requests:
  - {url: "https://preview.example.com/api/orders", backends: [shop/api]}
- route: Ingress blog/pages
  certificate: blog/blog-tls
  requests:
  - {url: "https://blog.example.com/", backends: [blog/blog]}
  - {url: "https://blog.example.com/feed.xml", backends: [blog/blog]}
- route: Ingress blog/catch-all
  requests:
  - {url: "http://unknown.test/who", backends: [blog/lost-and-found]}

# examples/ingress-nginx
- route: Ingress ingress-nginx/api
  requests:
  - {url: "https://migrated.example.com/api/items", backends: [ingress-nginx/web]}
- route: Ingress ingress-nginx/docs
  requests:
  - {url: "http://docs.example.com/manual/", backends: [ingress-nginx/web]}

# examples/guides
- route: Ingress guides/web
  requests:
  - {url: "http://guides.example.com/", headers: {x-canary: never}, backends: [guides/web]}
- route: Ingress guides/web-next
  requests:
  - {url: "https://guides.example.com/", headers: {x-canary: always}, backends: [guides/web-next]}
- route: HTTPRoute guides/web
  requests:
  - {url: "http://shop.example.org/", backends: [guides/web, guides/web-next]}
  - {url: "http://shop.example.org/next", headers: {x-canary: always}, backends: [guides/web-next]}
- route: Ingress guides/partners
  certificate: guides/example-tls
  requests:
  - {url: "https://partners.example.com/", clientCertificate: guides/credentials/billing.pem, backends: [guides/api]}
  - {url: "https://partners.example.com/reports", clientCertificate: guides/credentials/reports.pem, status: 403}
  - {url: "https://partners.example.com/anonymous", status: 400}
- route: HTTPRoute guides/partners
  certificate: guides/example-tls
  requests:
  - {url: "https://partners.example.org/", clientCertificate: guides/credentials/reports.pem, backends: [guides/api]}
  - {url: "https://partners.example.org/anonymous", closed: true}
- route: Ingress guides/orders
  certificate: guides/example-tls
  requests:
  - {url: "https://orders.example.com/shop.Orders/List", grpc: true, backends: [guides/orders]}
- route: GRPCRoute guides/orders
  certificate: guides/example-tls
  requests:
  - {url: "https://orders.example.org/shop.Orders/List", grpc: true, backends: [guides/orders]}
- route: Ingress guides/chat
  certificate: guides/example-tls
  requests:
  - {url: "https://chat.example.com/", backends: [guides/chat]}
- route: HTTPRoute guides/chat
  certificate: guides/example-tls
  requests:
  - {url: "https://chat.example.org/", backends: [guides/chat]}
- route: Ingress guides/api
  certificate: guides/example-tls
  requests:
  - {url: "https://api.example.com/orders", token: guides/credentials/alice.jwt, backends: [guides/api]}
  - {url: "https://api.example.com/bob", token: guides/credentials/bob.jwt, status: 403}
  - {url: "https://api.example.com/anonymous", status: 401}
- route: HTTPRoute guides/api
  certificate: guides/example-tls
  requests:
  - {url: "https://api.example.org/status", backends: [guides/api]}
  - {url: "https://api.example.org/orders", token: guides/credentials/alice.jwt, backends: [guides/api]}
  - {url: "https://api.example.org/expired", token: guides/credentials/expired.jwt, status: 401}
- route: Ingress guides/store-api
  certificate: guides/example-tls
  requests:
  - {url: "https://store.example.com/api/orders?page=2", backends: [guides/api]}
- route: HTTPRoute guides/store-api
  certificate: guides/example-tls
  requests:
  - {url: "https://store.example.org/api/orders?page=2", backends: [guides/api]}
- route: Ingress guides/old-store
  requests:
  - {url: "http://old.example.com/cart", status: 301, responseHeaders: {location: "https://store.example.com/cart"}}
- route: HTTPRoute guides/old-store
  certificate: guides/example-tls
  requests:
  - {url: "https://old.example.org/cart", status: 301, responseHeaders: {location: "https://store.example.org/cart"}}
- route: HTTPRoute guides/store-to-https
  requests:
  - {url: "http://store.example.org/api", status: 308, responseHeaders: {location: "https://store.example.org/api"}}
# The cluster has no OpenID provider, so nobody can log in to these two.
- route: Ingress guides/office
  certificate: guides/example-tls
  requests:
  - {url: "https://office.example.com/app", status: 401}
- route: HTTPRoute guides/office
  certificate: guides/example-tls
  requests:
  - {url: "https://office.example.org/app", status: 401}
- route: Ingress guides/wiki
  certificate: guides/example-tls
  requests:
  - {url: "https://wiki.example.com/handbook", backends: [guides/web]}
  - {url: "https://wiki.example.com/logged-out", headers: {cookie: denied-by=guides/oauth2-proxy}, status: 302}
- route: Ingress guides/wiki-login
  certificate: guides/example-tls
  requests:
  - {url: "https://wiki.example.com/oauth2/start", backends: [guides/oauth2-proxy]}
- route: HTTPRoute guides/wiki
  certificate: guides/example-tls
  requests:
  - {url: "https://wiki.example.org/handbook", backends: [guides/web]}
  - {url: "https://wiki.example.org/logged-out", headers: {cookie: denied-by=guides/oauth2-proxy}, status: 302}
  - {url: "https://wiki.example.org/oauth2/start", backends: [guides/oauth2-proxy]}

# objects.yaml, with examples/firewall and examples/rate-limit-store
- route: HTTPRoute team/app
  certificate: platform/apps-tls
  requests:
  - {url: "https://team.apps.test/", backends: [team/app], responseHeaders: {x-frame-options: DENY}}
  - {url: "https://team.apps.test:8443/", backends: [team/app]}
  - {url: "http://team.apps.test/", backends: [team/app]}
  - {url: "https://team.apps.test/logged-out", headers: {cookie: denied-by=platform/login}, status: 401}
  - {url: "http://team.apps.test/blocked", headers: {x-forwarded-for: 203.0.113.66}, status: 403}
  - {url: "http://team.apps.test/public", headers: {cookie: denied-by=platform/login}, backends: [team/app]}
  - {url: "http://team.apps.test/office", headers: {x-forwarded-for: 203.0.113.1}, backends: [team/app]}
  - {url: "http://team.apps.test/office/outside", status: 403}
  - {url: "http://team.apps.test/generous", backends: [team/app]}
  - {url: "http://team.apps.test/once-a-day", headers: {x-api-key: one}, status: 429}
- route: Ingress team/protected
  requests:
  - {url: "https://protected.test/", backends: [team/app]}
  - {url: "https://protected.test/?q=%3Cscript%3Ealert(1)%3C/script%3E", status: 403}
  - {url: "http://protected.test/public", headers: {cookie: denied-by=platform/login}, backends: [team/app]}
- route: Ingress team/downloads
  requests:
  - {url: "http://docs.example.com/downloads", headers: {cookie: denied-by=platform/login}, backends: [team/app]}
- route: Ingress team/annotated
  requests:
  - url: http://annotated.test/
    headers: {origin: "https://shop.example.com", cookie: user=alice}
    backends: [team/app]
    responseHeaders: {access-control-allow-origin: "https://shop.example.com"}
  - {url: "http://alias.test/", backends: [team/app]}
  - {url: "http://annotated.test/logged-out", headers: {cookie: denied-by=platform/login}, status: 401}
- route: HTTPRoute shop/staff
  ownProxies: true
  certificate: ACME
  requests:
  - {url: "https://gateway.test/staff", headers: {authorization: Basic YWxpY2U6c2VjcmV0}, backends: [shop/web]}
  - {url: "https://gateway.test/staff/anonymous", status: 401}

# The objects that the test creates one by one
- route: HTTPRoute shop/secure
  ownProxies: true
  certificate: ACME
  requests:
  - url: https://gateway.test/
    keepAlive: true
    backends: [default/web]
    responseHeaders: {x-fleet: own}
  - {url: "http://gateway.test/", headers: {accept-encoding: gzip}, status: 200, responseHeaders: {content-encoding: gzip}}
  - {url: "https://gateway.test/blocked", headers: {x-forwarded-for: 203.0.113.66}, status: 403}
- route: Ingress default/ingress.test
  certificate: ACME
  requests:
  - {url: "https://ingress.test/", keepAlive: true, backends: [default/web]}
- route: Ingress default/contested.test
  requests:
  - {url: "http://contested.test/", keepAlive: true, backends: [default/web]}
