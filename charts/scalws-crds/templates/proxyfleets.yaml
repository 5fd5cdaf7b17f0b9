# Written from the types of the controller (`scalwsctl crds`): change those, not this.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Delete=false
    helm.sh/resource-policy: keep
  name: proxyfleets.scalws.io
spec:
  group: scalws.io
  names:
    categories:
    - scalws
    kind: ProxyFleet
    listKind: ProxyFleetList
    plural: proxyfleets
    shortNames:
    - pf
    singular: proxyfleet
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.agents
      name: AGENTS
      type: integer
    - jsonPath: .status.current
      name: CURRENT
      type: integer
    - jsonPath: .status.generation
      name: GENERATION
      type: integer
    - jsonPath: .status.lagSeconds
      name: LAG
      type: number
    - jsonPath: .status.notLive
      name: NOTLIVE
      type: integer
    - jsonPath: .status.stuck
      name: STUCK
      type: string
    - jsonPath: .status.lastConfirmedTime
      name: CONFIRMED
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          ProxyFleet declares a set of proxy pods that share one configuration. It serves
          no routes until an IngressClass or GatewayClass references it in its parameters.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: >-
              The pods and ports of the fleet. An IngressClass or GatewayClass selects the
              fleet through its parameters.
            properties:
              addresses:
                description: IP addresses or DNS names to publish instead of the Service's addresses.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: each must be an IP address or a DNS name in lower case
                  rule: >-
                    self.all(a, isIP(a) ||
                    a.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$'))
              extraPorts:
                description: >-
                  More ports for the listeners of Gateways. Ingresses are not served on them. A
                  UDP port may have the number of a port with another protocol.
                items:
                  description: A port that the listeners of Gateways may use.
                  properties:
                    containerPort:
                      description: The port that the proxies listen on. Defaults to `port`.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    port:
                      description: The port of the Service, which a Gateway's listener names.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      description: The protocol. A port with HTTPS or TLS takes listeners of both protocols.
                      enum:
                      - HTTP
                      - HTTPS
                      - TLS
                      - TCP
                      - UDP
                      type: string
                  required:
                  - port
                  - protocol
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - port
                - protocol
                x-kubernetes-list-type: map
              listeners:
                description: "The ports that the proxies listen on: one HTTP and one HTTPS. Defaults to 80 and 443."
                items:
                  description: A port that the proxies listen on.
                  properties:
                    name:
                      description: The listener name, unique within the fleet.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    port:
                      description: The container port.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      description: The protocol.
                      enum:
                      - HTTP
                      - HTTPS
                      type: string
                  required:
                  - name
                  - port
                  - protocol
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: exactly one HTTP and one HTTPS listener are required
                  rule: >-
                    self.size() == 2 && self.exists_one(l, l.protocol == 'HTTP') &&
                    self.exists_one(l, l.protocol == 'HTTPS')
                - message: listener ports must be unique
                  rule: self.all(l, self.exists_one(m, m.port == l.port))
              rollout:
                description: How a change to `settings` reaches the proxies.
                properties:
                  strategy:
                    description: >-
                      Immediate applies a change to all proxies. Canary first tries it on a few, and
                      rolls it back if their clients fail, which enough hostile clients can force. An
                      edit of tenancy or blockedSourceRanges is never tried.
                    enum:
                    - Immediate
                    - Canary
                    type: string
                type: object
              serviceName:
                description: >-
                  The Service that exposes the proxies, in the namespace of the ProxyFleet. Its
                  addresses are published in the status of the fleet's Ingresses.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
              settings:
                description: Settings for all Ingresses and routes of the fleet.
                properties:
                  accessLogFormat:
                    description: The access log format (`log-format-upstream`, `disable-access-log`).
                    enum:
                    - JSON
                    - IngressNginx
                    - None
                    type: string
                  backends:
                    description: Settings for connections to backends.
                    properties:
                      keepAliveTimeoutSeconds:
                        description: >-
                          How long a connection is kept for another request, in seconds. Set it below the
                          idle timeout of backends that do not announce theirs
                          (`upstream-keepalive-timeout`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                    type: object
                  blockedSourceRanges:
                    description: >-
                      Clients that get 403 from every Ingress and route, regardless of their own
                      lists (`block-cidrs`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  blockedUserAgents:
                    description: >-
                      Requests whose User-Agent contains a match of one of these regexes get 403
                      (`block-user-agents`).
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  clients:
                    description: Timeouts and limits for clients.
                    properties:
                      bodyTimeoutSeconds:
                        description: >-
                          The timeout between two reads of a request body that is being buffered, in
                          seconds (`client-body-timeout`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      headerTimeoutSeconds:
                        description: >-
                          The timeout for reading an HTTP/1 request head, in seconds
                          (`client-header-timeout`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      keepAliveTimeoutSeconds:
                        description: >-
                          How long a connection may wait for its next request, in seconds. Set it above
                          the idle timeout of the load balancer (`keep-alive`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      maxHeaderBytes:
                        description: >-
                          The maximum size of the request line and all headers, in bytes
                          (`large-client-header-buffers`).
                        format: int32
                        maximum: 524288
                        minimum: 1024
                        type: integer
                      sendTimeoutSeconds:
                        description: How long a client may accept nothing of a response, in seconds.
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      streamIdleTimeoutSeconds:
                        description: How long a TCP or TLS stream may carry no data, in seconds.
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      udpIdleTimeoutSeconds:
                        description: How long a UDP flow may carry no datagram, in seconds.
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                    type: object
                  compression:
                    description: Response compression.
                    properties:
                      encodings:
                        description: >-
                          The content codings, preferred first; an empty list disables compression
                          (`use-gzip`, `enable-brotli`).
                        items:
                          description: A content coding.
                          enum:
                          - gzip
                          - br
                          - zstd
                          type: string
                        maxItems: 3
                        type: array
                      minBytes:
                        description: >-
                          Responses with a smaller Content-Length are not compressed (`gzip-min-length`,
                          `brotli-min-length`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      types:
                        description: The media types to compress; `*` matches all (`gzip-types`, `brotli-types`).
                        items:
                          maxLength: 128
                          pattern: ^([*]|[-+._a-z0-9]+/[-+._a-z0-9]+)$
                          type: string
                        maxItems: 64
                        minItems: 1
                        type: array
                    type: object
                  defaultAllowSourceRanges:
                    description: >-
                      The allowed clients; an empty list allows all. The annotation of an Ingress
                      replaces it (`whitelist-source-range`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  defaultBackend:
                    description: >-
                      Serves unmatched requests, and the error pages of Ingresses without their own
                      default backend.
                    properties:
                      port:
                        description: The Service port. Defaults to the first TCP port.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      serviceName:
                        description: The Service, in the namespace of the ProxyFleet (`--default-backend-service`).
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - serviceName
                    type: object
                  defaultDenySourceRanges:
                    description: >-
                      Clients that get 403. The annotation of an Ingress replaces it
                      (`denylist-source-range`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  forwarded:
                    description: Trusted proxies in front of the fleet.
                    properties:
                      addressOnly:
                        description: Trust only the address, not the scheme, host or port (`enable-real-ip`).
                        type: boolean
                      append:
                        description: >-
                          Forward a trusted peer's full address list instead of only the client
                          (`compute-full-forwarded-for`).
                        type: boolean
                      header:
                        description: The header with the address of the client (`forwarded-for-header`).
                        maxLength: 256
                        pattern: ^[-A-Za-z0-9_.]+$
                        type: string
                      trustedHops:
                        description: >-
                          The number of proxies in front of the fleet that append to the header, for when
                          their addresses are not known. The client is that entry from the end. With 0, it
                          is the last entry outside trustedProxies.
                        format: int32
                        maximum: 16
                        minimum: 0
                        type: integer
                      trustedProxies:
                        description: >-
                          The only peers whose X-Forwarded headers are trusted (`use-forwarded-headers`,
                          `proxy-real-ip-cidr`).
                        items:
                          maxLength: 49
                          type: string
                          x-kubernetes-validations:
                          - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                            rule: isCIDR(self) || isIP(self)
                        maxItems: 4096
                        type: array
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        must have trustedProxies if it has trustedHops; list the load balancer, or
                        0.0.0.0/0 and ::/0 for any peer
                      rule: "!has(self.trustedHops) || self.trustedHops == 0 || has(self.trustedProxies) && size(self.trustedProxies) > 0"
                  globalAuth:
                    description: External authentication for every Ingress and route.
                    properties:
                      method:
                        description: GET, HEAD or POST (`global-auth-method`).
                        enum:
                        - GET
                        - HEAD
                        - POST
                        type: string
                      responseHeaders:
                        description: >-
                          Headers to copy from the authentication response to the backend
                          (`global-auth-response-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: must be a header name, excluding reserved headers such as Host and Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      signinRedirectParam:
                        description: >-
                          The query parameter that carries the original URL
                          (`global-auth-signin-redirect-param`).
                        maxLength: 256
                        pattern: ^[-A-Za-z0-9_.]+$
                        type: string
                      signinURL:
                        description: The URL to redirect to on 401 (`global-auth-signin`).
                        maxLength: 4096
                        pattern: ^[!-~]*$
                        type: string
                      url:
                        description: The URL of the authentication service (`global-auth-url`).
                        maxLength: 4096
                        pattern: ^(https?|[$]scheme)://[!-~]+$
                        type: string
                    required:
                    - url
                    type: object
                  headers:
                    description: Header settings for all requests and responses.
                    properties:
                      allowUnderscores:
                        description: >-
                          Forward headers with underscores in their names
                          (`enable-underscores-in-headers`).
                        type: boolean
                      hide:
                        description: Headers to remove from every response (`hide-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: must be a header name, excluding reserved headers such as Host and Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      request:
                        additionalProperties:
                          maxLength: 4096
                          pattern: ^([!-~]([ -~]*[!-~])?)?$
                          type: string
                        description: >-
                          Headers to set on every backend request, with variables such as $host; $$ is a
                          dollar sign. An empty value removes the header (`proxy-set-headers`).
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            each key must be a header name, excluding reserved headers such as Host and
                            Connection
                          rule: >-
                            self.all(k, k.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                            !k.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$'))
                      response:
                        additionalProperties:
                          maxLength: 4096
                          pattern: ^([!-~]([ -~]*[!-~])?)?$
                          type: string
                        description: Headers to set on every response, with the same variables (`add-headers`).
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            each key must be a header name, excluding reserved headers such as Host and
                            Connection
                          rule: >-
                            self.all(k, k.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                            !k.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$'))
                    type: object
                  hsts:
                    description: Strict-Transport-Security (RFC 6797 section 6.1).
                    properties:
                      enabled:
                        description: >-
                          Set Strict-Transport-Security on HTTPS responses, replacing the backend's
                          (`hsts`).
                        type: boolean
                      includeSubdomains:
                        description: Add the includeSubDomains directive (`hsts-include-subdomains`).
                        type: boolean
                      maxAgeSeconds:
                        description: The max-age directive, in seconds (`hsts-max-age`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      preload:
                        description: Add the preload directive (`hsts-preload`).
                        type: boolean
                    type: object
                  ingress:
                    description: Settings that apply only to Ingresses.
                    properties:
                      annotationsPrefix:
                        description: The annotation prefix, without the `/` (`--annotations-prefix`).
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      defaults:
                        description: Defaults for the annotations of the same name.
                        properties:
                          customHTTPErrors:
                            description: >-
                              Statuses for which the default backend serves an error page
                              (`custom-http-errors`).
                            items:
                              format: int32
                              maximum: 599
                              minimum: 400
                              type: integer
                            maxItems: 200
                            type: array
                          forceSSLRedirect:
                            description: Redirect to HTTPS even if the host has no TLS (`force-ssl-redirect`).
                            type: boolean
                          preserveTrailingSlash:
                            description: Keep a trailing slash when redirecting to HTTPS (`preserve-trailing-slash`).
                            type: boolean
                          proxyBodySizeBytes:
                            description: The maximum request body size in bytes; 0 means unlimited (`proxy-body-size`).
                            format: int64
                            maximum: 1125899906842624
                            minimum: 0
                            type: integer
                          proxyBufferSizeBytes:
                            description: The maximum size of the response headers, in bytes (`proxy-buffer-size`).
                            format: int32
                            maximum: 1048576
                            minimum: 65536
                            type: integer
                          proxyBuffering:
                            description: Buffer the response for a slow client (`proxy-buffering`).
                            type: boolean
                          proxyConnectTimeoutSeconds:
                            description: The timeout for connecting to the backend, in seconds (`proxy-connect-timeout`).
                            format: int32
                            maximum: 75
                            minimum: 1
                            type: integer
                          proxyNextUpstream:
                            description: The conditions for a retry (`proxy-next-upstream`).
                            items:
                              enum:
                              - error
                              - timeout
                              - invalid_header
                              - non_idempotent
                              - "off"
                              - http_403
                              - http_404
                              - http_429
                              - http_500
                              - http_502
                              - http_503
                              - http_504
                              type: string
                            maxItems: 12
                            minItems: 1
                            type: array
                          proxyNextUpstreamTimeoutSeconds:
                            description: >-
                              The deadline for starting a retry, in seconds; 0 means unlimited
                              (`proxy-next-upstream-timeout`).
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          proxyNextUpstreamTries:
                            description: The maximum number of attempts (`proxy-next-upstream-tries`).
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          proxyReadTimeoutSeconds:
                            description: >-
                              The timeout between two reads from the backend, in seconds
                              (`proxy-read-timeout`).
                            format: int32
                            maximum: 2147483647
                            minimum: 1
                            type: integer
                          proxyRequestBuffering:
                            description: >-
                              Buffer the request body before selecting an endpoint
                              (`proxy-request-buffering`).
                            type: boolean
                          proxySendTimeoutSeconds:
                            description: >-
                              The timeout between two writes to the backend, in seconds
                              (`proxy-send-timeout`).
                            format: int32
                            maximum: 2147483647
                            minimum: 1
                            type: integer
                          roundRobin:
                            description: >-
                              Use round robin instead of preferring endpoints with fewer requests
                              (`load-balance`).
                            type: boolean
                          serviceUpstream:
                            description: Send to the cluster IP of a Service, not to its endpoints (`service-upstream`).
                            type: boolean
                          sslRedirect:
                            description: Redirect to HTTPS if the host has TLS (`ssl-redirect`).
                            type: boolean
                        type: object
                      limitStatusCode:
                        description: >-
                          The status for requests that exceed a limit (`limit-req-status-code`,
                          `limit-conn-status-code`).
                        format: int32
                        maximum: 599
                        minimum: 400
                        type: integer
                      noRedirectPaths:
                        description: >-
                          Ingress paths at or below these are never redirected to HTTPS
                          (`no-tls-redirect-locations`).
                        items:
                          maxLength: 1024
                          pattern: ^/[!-~]*$
                          type: string
                        maxItems: 64
                        type: array
                      redirectStatusCode:
                        description: The status of HTTPS and www redirects (`http-redirect-code`).
                        enum:
                        - 301
                        - 302
                        - 303
                        - 307
                        - 308
                        format: int32
                        maximum: 65535
                        minimum: 0
                        type: integer
                    type: object
                  noAuthPaths:
                    description: >-
                      Paths at or below these skip authentication; for the default path, only GET and
                      HEAD of an ACME token do (`no-auth-locations`).
                    items:
                      maxLength: 1024
                      pattern: ^/[!-~]*$
                      type: string
                    maxItems: 64
                    type: array
                  proxyProtocolSourceRanges:
                    description: >-
                      Peers that must send a PROXY protocol header; it is not accepted from others
                      (`use-proxy-protocol`, `proxy-real-ip-cidr`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  publicPorts:
                    description: "The external ports of the fleet: those of its Service, not of its pods."
                    properties:
                      http:
                        description: >-
                          Used for X-Forwarded-Port. Defaults to 80, or to the port set on the command
                          line.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      https:
                        description: >-
                          Used for X-Forwarded-Port and HTTPS redirects. Defaults to 443, or to the port
                          set on the command line.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                    type: object
                  tenancy:
                    description: Permissions and limits of namespaces.
                    properties:
                      allowedResponseHeaders:
                        description: The headers that `custom-headers` may set (`global-allowed-response-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: must be a header name, excluding reserved headers such as Host and Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      budget:
                        description: The memory that each namespace and the whole fleet may use.
                        properties:
                          fleetBytes:
                            description: >-
                              The total above which new objects are rejected. Served objects may grow to half
                              as much again.
                            format: int64
                            maximum: 1125899906842624
                            minimum: 0
                            type: integer
                          namespaceBytes:
                            description: >-
                              The budget for the objects of each namespace. The data that they refer to may
                              cost half as much again. The newest objects that exceed it are rejected.
                            format: int64
                            maximum: 1125899906842624
                            minimum: 0
                            type: integer
                          namespaces:
                            additionalProperties:
                              format: int64
                              maximum: 1125899906842624
                              minimum: 0
                              type: integer
                            description: Budgets for individual namespaces, which replace `namespaceBytes`.
                            type: object
                        type: object
                      crossNamespacePaths:
                        description: >-
                          Allow other namespaces to add paths to a host. The owner still controls
                          certificates, TLS mode and regex mode.
                        type: boolean
                      domains:
                        description: >-
                          Which namespaces may own which hosts. A `host` entry comes first, and then the
                          longest `domain`. Without an entry, a host belongs to the namespace that claimed
                          it first.
                        items:
                          properties:
                            domain:
                              description: A name such as example.com with everything below it, or `*` for all hosts.
                              maxLength: 253
                              pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*)$
                              type: string
                            host:
                              description: One name, one wildcard such as *.example.com, or `*` for the catch-all.
                              maxLength: 253
                              pattern: >-
                                ^([*]|([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*)$
                              type: string
                            namespaceSelector:
                              description: Selects further namespaces by their labels.
                              minProperties: 1
                              properties:
                                matchExpressions:
                                  description: Further requirements.
                                  items:
                                    properties:
                                      key:
                                        description: The key of the label.
                                        maxLength: 317
                                        type: string
                                      operator:
                                        description: How the label relates to the values.
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        maxLength: 12
                                        type: string
                                      values:
                                        description: The values for In and NotIn.
                                        items:
                                          maxLength: 317
                                          type: string
                                        maxItems: 256
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                    x-kubernetes-validations:
                                    - message: must have values for In and NotIn, and none for Exists and DoesNotExist
                                      rule: >-
                                        (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) &&
                                        size(self.values) > 0)
                                  maxItems: 8
                                  minItems: 1
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    maxLength: 317
                                    type: string
                                  description: Labels that must have these values.
                                  maxProperties: 64
                                  minProperties: 1
                                  type: object
                              type: object
                            namespaces:
                              description: The namespaces that may own it; `*` matches all.
                              items:
                                maxLength: 63
                                pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                                type: string
                              maxItems: 4096
                              type: array
                          type: object
                          x-kubernetes-validations:
                          - message: must have either domain or host, and namespaces or namespaceSelector
                            rule: >-
                              has(self.domain) != has(self.host) && (has(self.namespaces) ||
                              has(self.namespaceSelector))
                        maxItems: 10000
                        type: array
                      externalNames:
                        description: >-
                          Namespaces whose ExternalName Services may be backends. One can point at
                          another namespace's Service and so bypass its access control.
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      globalAuthOptOut:
                        description: "Namespaces that may set `enable-global-auth: \"false\"`, and where `auth-url` replaces global authentication."
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      hostReservationSeconds:
                        description: >-
                          How long a released host stays reserved for its namespace, 3600 by default.
                          With 0, a waiting claim of another namespace gets it at once.
                        format: int32
                        maximum: 86400
                        minimum: 0
                        type: integer
                      ignoreSnippets:
                        description: >-
                          Namespaces where snippets and ModSecurity are ignored with a warning instead of
                          rejecting the Ingress.
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      requireAssignment:
                        description: Refuse every host that no entry of `domains` matches, including the catch-all.
                        type: boolean
                      requiredPolicies:
                        description: >-
                          RoutePolicies that apply to all Ingresses and routes of a domain, or to all
                          routes of a Gateway. These are not served while the policy is missing or invalid.
                        items:
                          properties:
                            domain:
                              description: A name such as example.com with everything below it, or `*` for all hosts.
                              maxLength: 253
                              pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*)$
                              type: string
                            gateway:
                              description: A Gateway, as NAMESPACE/NAME.
                              maxLength: 317
                              pattern: >-
                                ^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              type: string
                            policy:
                              description: The RoutePolicy, as NAMESPACE/NAME.
                              maxLength: 317
                              pattern: >-
                                ^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              type: string
                          required:
                          - policy
                          type: object
                          x-kubernetes-validations:
                          - message: must have either domain or gateway
                            rule: has(self.domain) != has(self.gateway)
                        maxItems: 256
                        type: array
                      subrequestCAs:
                        description: >-
                          CA certificates in PEM that count beside the public ones for the HTTPS URLs of
                          authentication services, key sets, OpenID providers and mirrors.
                        maxLength: 32768
                        type: string
                      subrequestTargets:
                        description: "What every namespace may name in the URL of a mirror, authentication service or key set, in addition to its own Services and public addresses: a Service as `NAMESPACE/NAME` or `NAMESPACE/*`, a host name, an address or a CIDR. Tenants can send any request to these."
                        items:
                          maxLength: 253
                          pattern: ^[-_.:a-z0-9]+(/([*]|[-a-z0-9]+))?$
                          type: string
                        maxItems: 256
                        type: array
                      unverifiedBackends:
                        description: "Namespaces that may set `proxy-ssl-verify: \"off\"`."
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                    type: object
                  tls:
                    description: TLS settings for client connections.
                    properties:
                      acme:
                        description: >-
                          Order ACME certificates, if the controller has a directory. Set it to false if
                          the CA cannot reach the fleet.
                        type: boolean
                      defaultCertificate:
                        description: "The Secret for hosts without a certificate: a name in the namespace of the ProxyFleet, or `namespace/name` with a ReferenceGrant. Without it, proxies use a self-signed certificate (`--default-ssl-certificate`)."
                        maxLength: 317
                        pattern: >-
                          ^([a-z0-9]([-a-z0-9]*[a-z0-9])?/)?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      http2:
                        description: Offer HTTP/2 (`use-http2`).
                        type: boolean
                      http3:
                        description: >-
                          Serve HTTP/3 on the UDP port with the number of each HTTPS port. It is off
                          unless set, needs TLS 1.3, and cannot be combined with the PROXY protocol.
                        type: boolean
                      offloadedPorts:
                        description: >-
                          The public ports on which a layer 4 load balancer terminates TLS. They accept
                          plain HTTP, which counts as HTTPS. Gateway listeners on them need the protocol
                          HTTP.
                        items:
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        maxItems: 64
                        type: array
                      rejectHandshake:
                        description: Reject TLS handshakes for unknown server names (`ssl-reject-handshake`).
                        type: boolean
                      versions:
                        description: The allowed TLS versions (`ssl-protocols`).
                        items:
                          description: A version of TLS.
                          enum:
                          - TLSv1.2
                          - TLSv1.3
                          type: string
                        maxItems: 2
                        minItems: 1
                        type: array
                    type: object
                  tracing:
                    description: Which requests are traced, if the proxies have a collector.
                    properties:
                      enabled:
                        description: Record a span per request (`enable-opentelemetry`).
                        type: boolean
                      trustIncomingSpan:
                        description: Continue the client's trace (`opentelemetry-trust-incoming-span`).
                        type: boolean
                    type: object
                type: object
              workload:
                description: >-
                  The workload, in the namespace of the ProxyFleet, whose pods may receive this
                  fleet's configuration.
                properties:
                  kind:
                    description: The kind of the workload.
                    enum:
                    - Deployment
                    - DaemonSet
                    - StatefulSet
                    type: string
                  name:
                    description: The name of the workload.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: "must be a DNS label: at most 63 characters of a-z, 0-9 and '-', not starting or ending with '-'"
                      rule: self.size() <= 63 && self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                required:
                - kind
                - name
                type: object
            required:
            - workload
            type: object
          status:
            default:
              observedGeneration: -1
            description: The observed state of the fleet, written by the leader.
            properties:
              agents:
                description: >-
                  The number of connected agents plus running pods of the workload that are not
                  connected.
                format: int64
                minimum: 0
                type: integer
              conditions:
                description: >-
                  Whether the ProxyFleet is accepted, referenced by a class, and live on all
                  proxies. Ready, Reconciling and Stalled follow kstatus.
                items:
                  description: A condition (metav1.Condition).
                  properties:
                    lastTransitionTime:
                      description: The time when the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      type: string
                    observedGeneration:
                      description: The ProxyFleet generation that this condition is based on.
                      format: int64
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    type:
                      description: The condition type, such as Accepted.
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              current:
                description: The number of responsive agents that have applied the current generation.
                format: int64
                minimum: 0
                type: integer
              generation:
                description: The generation of the configuration of the fleet.
                format: int64
                minimum: 0
                type: integer
              lagSeconds:
                description: >-
                  The longest time an agent took to acknowledge its last generation, in seconds.
                  While an acknowledgment is pending, the time so far, rounded down to a power of
                  two.
                format: double
                minimum: 0
                type: number
              lastConfirmedTime:
                description: >-
                  The time when a leader last confirmed this status. A leader refreshes it every
                  minute, so an older time means that the other fields may be out of date.
                format: date-time
                type: string
              notLive:
                description: The number of resources that are not live on at least one agent.
                format: int64
                minimum: 0
                type: integer
              observedGeneration:
                description: >-
                  The `metadata.generation` that this status is based on, or -1 before a
                  controller has seen the object.
                format: int64
                type: integer
              stuck:
                description: A summary of stuckAgents for the STUCK column.
                type: string
              stuckAgents:
                description: >-
                  Up to 20 agents that are not serving the full current configuration, most
                  severe first.
                items:
                  description: An agent that is not serving the full current configuration.
                  properties:
                    message:
                      description: A human-readable explanation.
                      type: string
                    name:
                      description: The name of its pod.
                      type: string
                    node:
                      description: The node of its pod.
                      type: string
                    state:
                      description: One of outdated, absent, refused, lagging and not_live.
                      type: string
                  required:
                  - name
                  - node
                  - state
                  - message
                  type: object
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Delete=false
    helm.sh/resource-policy: keep
  name: proxyfleettemplates.scalws.io
spec:
  group: scalws.io
  names:
    categories:
    - scalws
    kind: ProxyFleetTemplate
    listKind: ProxyFleetTemplateList
    plural: proxyfleettemplates
    shortNames:
    - pft
    singular: proxyfleettemplate
  scope: Namespaced
  versions:
  - name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          ProxyFleetTemplate gives each Gateway of a GatewayClass its own proxies. It has
          no effect until a GatewayClass or a Gateway references it in its parameters.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: >-
              The proxies of each Gateway of a class. As the parameters of one Gateway, it
              may set only replicas, resources, service.type and service.externalTrafficPolicy.
            properties:
              autoscaling:
                description: >-
                  The spec of a HorizontalPodAutoscaler (autoscaling/v2), without its
                  scaleTargetRef. If unset, there is none.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              internalService:
                description: >-
                  A second Service for the same proxies, whose address is not published. It
                  inherits nothing from the first or from the Gateway. A load balancer is private only
                  if its annotations or class make it so.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service only.
                    type: object
                  externalTrafficPolicy:
                    description: >-
                      Local, the default, preserves the client IP address. It has no effect on a
                      Service of type ClusterIP.
                    enum:
                    - Local
                    - Cluster
                    type: string
                  ipFamilies:
                    description: IPv4, IPv6 or both, with the primary family first.
                    items:
                      type: string
                    type: array
                  ipFamilyPolicy:
                    description: SingleStack, PreferDualStack or RequireDualStack.
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels of the Service only.
                    type: object
                  loadBalancerClass:
                    description: The implementation of the load balancer.
                    type: string
                  loadBalancerSourceRanges:
                    description: >-
                      The client networks that the load balancer accepts, in CIDR notation. Empty
                      means all.
                    items:
                      type: string
                    type: array
                  type:
                    description: The type of the Service. Defaults to LoadBalancer.
                    enum:
                    - LoadBalancer
                    - NodePort
                    - ClusterIP
                    type: string
                type: object
              limits:
                description: What the owners of Gateways may ask for.
                properties:
                  addresses:
                    description: >-
                      The networks, in CIDR notation, that spec.addresses of a Gateway must lie in.
                      Empty allows no static address.
                    items:
                      type: string
                    type: array
                  annotations:
                    description: >-
                      The keys allowed in spec.infrastructure.annotations, written like labels.
                      Annotations can select cloud identities and load balancer addresses, so the default is
                      none.
                    items:
                      type: string
                    type: array
                  gateways:
                    description: >-
                      The maximum number of Gateways. Those that have proxies keep them if it is
                      lowered. Unset means no limit.
                    format: int32
                    minimum: 0
                    type: integer
                  gatewaysPerNamespace:
                    description: The maximum number of Gateways in one namespace. Unset means no limit.
                    format: int32
                    minimum: 0
                    type: integer
                  labels:
                    description: >-
                      The keys allowed in spec.infrastructure.labels of a Gateway. A trailing `*`
                      matches any suffix; `*` alone does not match keys under kubernetes.io or k8s.io.
                      Labels can select network policies, so the default is none.
                    items:
                      type: string
                    type: array
                  namespaces:
                    description: The namespaces whose Gateways get proxies. Empty means all.
                    items:
                      type: string
                    type: array
                  replicas:
                    description: >-
                      The largest number of replicas that a Gateway's parameters may ask for.
                      Defaults to 10.
                    format: int32
                    minimum: 0
                    type: integer
                  serviceTypes:
                    description: The Service types that a Gateway's parameters may choose besides the template's.
                    items:
                      description: The type of a Service.
                      enum:
                      - LoadBalancer
                      - NodePort
                      - ClusterIP
                      type: string
                    type: array
                type: object
              pod:
                description: >-
                  The pod template (core/v1 PodTemplateSpec), which the chart provides. Required
                  in the template of a class.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              podDisruptionBudget:
                description: >-
                  The spec of the PodDisruptionBudget, without its selector. Defaults to
                  maxUnavailable 1.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              replicas:
                description: >-
                  The number of proxies. If unset, the Deployment starts with one and may be
                  scaled by others. In the template of a class, autoscaling overrides it. In the
                  parameters of a Gateway, it turns autoscaling off for that Gateway.
                format: int32
                minimum: 0
                type: integer
              resources:
                description: >-
                  The resources of the scalwsd container. Each value overrides that in the pod
                  template.
                properties:
                  limits:
                    description: What the container may use at most.
                    properties:
                      cpu:
                        description: Processors, such as 500m.
                        pattern: ^[0-9]+([.][0-9]+)?(m|k|[KMGT]i|[MGT])?$
                        x-kubernetes-int-or-string: true
                      memory:
                        description: Bytes, such as 256Mi.
                        pattern: ^[0-9]+([.][0-9]+)?(m|k|[KMGT]i|[MGT])?$
                        x-kubernetes-int-or-string: true
                    type: object
                  requests:
                    description: What the container is guaranteed.
                    properties:
                      cpu:
                        description: Processors, such as 500m.
                        pattern: ^[0-9]+([.][0-9]+)?(m|k|[KMGT]i|[MGT])?$
                        x-kubernetes-int-or-string: true
                      memory:
                        description: Bytes, such as 256Mi.
                        pattern: ^[0-9]+([.][0-9]+)?(m|k|[KMGT]i|[MGT])?$
                        x-kubernetes-int-or-string: true
                    type: object
                type: object
              service:
                description: The Service that exposes the proxies.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service only.
                    type: object
                  externalTrafficPolicy:
                    description: >-
                      Local, the default, preserves the client IP address. It has no effect on a
                      Service of type ClusterIP.
                    enum:
                    - Local
                    - Cluster
                    type: string
                  ipFamilies:
                    description: IPv4, IPv6 or both, with the primary family first.
                    items:
                      type: string
                    type: array
                  ipFamilyPolicy:
                    description: SingleStack, PreferDualStack or RequireDualStack.
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels of the Service only.
                    type: object
                  loadBalancerClass:
                    description: The implementation of the load balancer.
                    type: string
                  loadBalancerSourceRanges:
                    description: >-
                      The client networks that the load balancer accepts, in CIDR notation. Empty
                      means all.
                    items:
                      type: string
                    type: array
                  type:
                    description: The type of the Service. Defaults to LoadBalancer.
                    enum:
                    - LoadBalancer
                    - NodePort
                    - ClusterIP
                    type: string
                type: object
              settings:
                description: >-
                  Settings of the proxies, as in a ProxyFleet. Those that concern only Ingresses
                  have no effect.
                properties:
                  accessLogFormat:
                    description: The access log format (`log-format-upstream`, `disable-access-log`).
                    enum:
                    - JSON
                    - IngressNginx
                    - None
                    type: string
                  backends:
                    description: Settings for connections to backends.
                    properties:
                      keepAliveTimeoutSeconds:
                        description: >-
                          How long a connection is kept for another request, in seconds. Set it below the
                          idle timeout of backends that do not announce theirs
                          (`upstream-keepalive-timeout`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                    type: object
                  blockedSourceRanges:
                    description: >-
                      Clients that get 403 from every Ingress and route, regardless of their own
                      lists (`block-cidrs`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  blockedUserAgents:
                    description: >-
                      Requests whose User-Agent contains a match of one of these regexes get 403
                      (`block-user-agents`).
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  clients:
                    description: Timeouts and limits for clients.
                    properties:
                      bodyTimeoutSeconds:
                        description: >-
                          The timeout between two reads of a request body that is being buffered, in
                          seconds (`client-body-timeout`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      headerTimeoutSeconds:
                        description: >-
                          The timeout for reading an HTTP/1 request head, in seconds
                          (`client-header-timeout`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      keepAliveTimeoutSeconds:
                        description: >-
                          How long a connection may wait for its next request, in seconds. Set it above
                          the idle timeout of the load balancer (`keep-alive`).
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      maxHeaderBytes:
                        description: >-
                          The maximum size of the request line and all headers, in bytes
                          (`large-client-header-buffers`).
                        format: int32
                        maximum: 524288
                        minimum: 1024
                        type: integer
                      sendTimeoutSeconds:
                        description: How long a client may accept nothing of a response, in seconds.
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      streamIdleTimeoutSeconds:
                        description: How long a TCP or TLS stream may carry no data, in seconds.
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      udpIdleTimeoutSeconds:
                        description: How long a UDP flow may carry no datagram, in seconds.
                        format: int32
                        maximum: 86400
                        minimum: 1
                        type: integer
                    type: object
                  compression:
                    description: Response compression.
                    properties:
                      encodings:
                        description: >-
                          The content codings, preferred first; an empty list disables compression
                          (`use-gzip`, `enable-brotli`).
                        items:
                          description: A content coding.
                          enum:
                          - gzip
                          - br
                          - zstd
                          type: string
                        maxItems: 3
                        type: array
                      minBytes:
                        description: >-
                          Responses with a smaller Content-Length are not compressed (`gzip-min-length`,
                          `brotli-min-length`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      types:
                        description: The media types to compress; `*` matches all (`gzip-types`, `brotli-types`).
                        items:
                          maxLength: 128
                          pattern: ^([*]|[-+._a-z0-9]+/[-+._a-z0-9]+)$
                          type: string
                        maxItems: 64
                        minItems: 1
                        type: array
                    type: object
                  defaultAllowSourceRanges:
                    description: >-
                      The allowed clients; an empty list allows all. The annotation of an Ingress
                      replaces it (`whitelist-source-range`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  defaultBackend:
                    description: >-
                      Serves unmatched requests, and the error pages of Ingresses without their own
                      default backend.
                    properties:
                      port:
                        description: The Service port. Defaults to the first TCP port.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      serviceName:
                        description: The Service, in the namespace of the ProxyFleet (`--default-backend-service`).
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - serviceName
                    type: object
                  defaultDenySourceRanges:
                    description: >-
                      Clients that get 403. The annotation of an Ingress replaces it
                      (`denylist-source-range`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  forwarded:
                    description: Trusted proxies in front of the fleet.
                    properties:
                      addressOnly:
                        description: Trust only the address, not the scheme, host or port (`enable-real-ip`).
                        type: boolean
                      append:
                        description: >-
                          Forward a trusted peer's full address list instead of only the client
                          (`compute-full-forwarded-for`).
                        type: boolean
                      header:
                        description: The header with the address of the client (`forwarded-for-header`).
                        maxLength: 256
                        pattern: ^[-A-Za-z0-9_.]+$
                        type: string
                      trustedHops:
                        description: >-
                          The number of proxies in front of the fleet that append to the header, for when
                          their addresses are not known. The client is that entry from the end. With 0, it
                          is the last entry outside trustedProxies.
                        format: int32
                        maximum: 16
                        minimum: 0
                        type: integer
                      trustedProxies:
                        description: >-
                          The only peers whose X-Forwarded headers are trusted (`use-forwarded-headers`,
                          `proxy-real-ip-cidr`).
                        items:
                          maxLength: 49
                          type: string
                          x-kubernetes-validations:
                          - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                            rule: isCIDR(self) || isIP(self)
                        maxItems: 4096
                        type: array
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        must have trustedProxies if it has trustedHops; list the load balancer, or
                        0.0.0.0/0 and ::/0 for any peer
                      rule: "!has(self.trustedHops) || self.trustedHops == 0 || has(self.trustedProxies) && size(self.trustedProxies) > 0"
                  globalAuth:
                    description: External authentication for every Ingress and route.
                    properties:
                      method:
                        description: GET, HEAD or POST (`global-auth-method`).
                        enum:
                        - GET
                        - HEAD
                        - POST
                        type: string
                      responseHeaders:
                        description: >-
                          Headers to copy from the authentication response to the backend
                          (`global-auth-response-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: must be a header name, excluding reserved headers such as Host and Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      signinRedirectParam:
                        description: >-
                          The query parameter that carries the original URL
                          (`global-auth-signin-redirect-param`).
                        maxLength: 256
                        pattern: ^[-A-Za-z0-9_.]+$
                        type: string
                      signinURL:
                        description: The URL to redirect to on 401 (`global-auth-signin`).
                        maxLength: 4096
                        pattern: ^[!-~]*$
                        type: string
                      url:
                        description: The URL of the authentication service (`global-auth-url`).
                        maxLength: 4096
                        pattern: ^(https?|[$]scheme)://[!-~]+$
                        type: string
                    required:
                    - url
                    type: object
                  headers:
                    description: Header settings for all requests and responses.
                    properties:
                      allowUnderscores:
                        description: >-
                          Forward headers with underscores in their names
                          (`enable-underscores-in-headers`).
                        type: boolean
                      hide:
                        description: Headers to remove from every response (`hide-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: must be a header name, excluding reserved headers such as Host and Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      request:
                        additionalProperties:
                          maxLength: 4096
                          pattern: ^([!-~]([ -~]*[!-~])?)?$
                          type: string
                        description: >-
                          Headers to set on every backend request, with variables such as $host; $$ is a
                          dollar sign. An empty value removes the header (`proxy-set-headers`).
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            each key must be a header name, excluding reserved headers such as Host and
                            Connection
                          rule: >-
                            self.all(k, k.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                            !k.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$'))
                      response:
                        additionalProperties:
                          maxLength: 4096
                          pattern: ^([!-~]([ -~]*[!-~])?)?$
                          type: string
                        description: Headers to set on every response, with the same variables (`add-headers`).
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            each key must be a header name, excluding reserved headers such as Host and
                            Connection
                          rule: >-
                            self.all(k, k.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                            !k.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$'))
                    type: object
                  hsts:
                    description: Strict-Transport-Security (RFC 6797 section 6.1).
                    properties:
                      enabled:
                        description: >-
                          Set Strict-Transport-Security on HTTPS responses, replacing the backend's
                          (`hsts`).
                        type: boolean
                      includeSubdomains:
                        description: Add the includeSubDomains directive (`hsts-include-subdomains`).
                        type: boolean
                      maxAgeSeconds:
                        description: The max-age directive, in seconds (`hsts-max-age`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      preload:
                        description: Add the preload directive (`hsts-preload`).
                        type: boolean
                    type: object
                  ingress:
                    description: Settings that apply only to Ingresses.
                    properties:
                      annotationsPrefix:
                        description: The annotation prefix, without the `/` (`--annotations-prefix`).
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      defaults:
                        description: Defaults for the annotations of the same name.
                        properties:
                          customHTTPErrors:
                            description: >-
                              Statuses for which the default backend serves an error page
                              (`custom-http-errors`).
                            items:
                              format: int32
                              maximum: 599
                              minimum: 400
                              type: integer
                            maxItems: 200
                            type: array
                          forceSSLRedirect:
                            description: Redirect to HTTPS even if the host has no TLS (`force-ssl-redirect`).
                            type: boolean
                          preserveTrailingSlash:
                            description: Keep a trailing slash when redirecting to HTTPS (`preserve-trailing-slash`).
                            type: boolean
                          proxyBodySizeBytes:
                            description: The maximum request body size in bytes; 0 means unlimited (`proxy-body-size`).
                            format: int64
                            maximum: 1125899906842624
                            minimum: 0
                            type: integer
                          proxyBufferSizeBytes:
                            description: The maximum size of the response headers, in bytes (`proxy-buffer-size`).
                            format: int32
                            maximum: 1048576
                            minimum: 65536
                            type: integer
                          proxyBuffering:
                            description: Buffer the response for a slow client (`proxy-buffering`).
                            type: boolean
                          proxyConnectTimeoutSeconds:
                            description: The timeout for connecting to the backend, in seconds (`proxy-connect-timeout`).
                            format: int32
                            maximum: 75
                            minimum: 1
                            type: integer
                          proxyNextUpstream:
                            description: The conditions for a retry (`proxy-next-upstream`).
                            items:
                              enum:
                              - error
                              - timeout
                              - invalid_header
                              - non_idempotent
                              - "off"
                              - http_403
                              - http_404
                              - http_429
                              - http_500
                              - http_502
                              - http_503
                              - http_504
                              type: string
                            maxItems: 12
                            minItems: 1
                            type: array
                          proxyNextUpstreamTimeoutSeconds:
                            description: >-
                              The deadline for starting a retry, in seconds; 0 means unlimited
                              (`proxy-next-upstream-timeout`).
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          proxyNextUpstreamTries:
                            description: The maximum number of attempts (`proxy-next-upstream-tries`).
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          proxyReadTimeoutSeconds:
                            description: >-
                              The timeout between two reads from the backend, in seconds
                              (`proxy-read-timeout`).
                            format: int32
                            maximum: 2147483647
                            minimum: 1
                            type: integer
                          proxyRequestBuffering:
                            description: >-
                              Buffer the request body before selecting an endpoint
                              (`proxy-request-buffering`).
                            type: boolean
                          proxySendTimeoutSeconds:
                            description: >-
                              The timeout between two writes to the backend, in seconds
                              (`proxy-send-timeout`).
                            format: int32
                            maximum: 2147483647
                            minimum: 1
                            type: integer
                          roundRobin:
                            description: >-
                              Use round robin instead of preferring endpoints with fewer requests
                              (`load-balance`).
                            type: boolean
                          serviceUpstream:
                            description: Send to the cluster IP of a Service, not to its endpoints (`service-upstream`).
                            type: boolean
                          sslRedirect:
                            description: Redirect to HTTPS if the host has TLS (`ssl-redirect`).
                            type: boolean
                        type: object
                      limitStatusCode:
                        description: >-
                          The status for requests that exceed a limit (`limit-req-status-code`,
                          `limit-conn-status-code`).
                        format: int32
                        maximum: 599
                        minimum: 400
                        type: integer
                      noRedirectPaths:
                        description: >-
                          Ingress paths at or below these are never redirected to HTTPS
                          (`no-tls-redirect-locations`).
                        items:
                          maxLength: 1024
                          pattern: ^/[!-~]*$
                          type: string
                        maxItems: 64
                        type: array
                      redirectStatusCode:
                        description: The status of HTTPS and www redirects (`http-redirect-code`).
                        enum:
                        - 301
                        - 302
                        - 303
                        - 307
                        - 308
                        format: int32
                        maximum: 65535
                        minimum: 0
                        type: integer
                    type: object
                  noAuthPaths:
                    description: >-
                      Paths at or below these skip authentication; for the default path, only GET and
                      HEAD of an ACME token do (`no-auth-locations`).
                    items:
                      maxLength: 1024
                      pattern: ^/[!-~]*$
                      type: string
                    maxItems: 64
                    type: array
                  proxyProtocolSourceRanges:
                    description: >-
                      Peers that must send a PROXY protocol header; it is not accepted from others
                      (`use-proxy-protocol`, `proxy-real-ip-cidr`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a CIDR such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  publicPorts:
                    description: "The external ports of the fleet: those of its Service, not of its pods."
                    properties:
                      http:
                        description: >-
                          Used for X-Forwarded-Port. Defaults to 80, or to the port set on the command
                          line.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      https:
                        description: >-
                          Used for X-Forwarded-Port and HTTPS redirects. Defaults to 443, or to the port
                          set on the command line.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                    type: object
                  tenancy:
                    description: Permissions and limits of namespaces.
                    properties:
                      allowedResponseHeaders:
                        description: The headers that `custom-headers` may set (`global-allowed-response-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: must be a header name, excluding reserved headers such as Host and Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      budget:
                        description: The memory that each namespace and the whole fleet may use.
                        properties:
                          fleetBytes:
                            description: >-
                              The total above which new objects are rejected. Served objects may grow to half
                              as much again.
                            format: int64
                            maximum: 1125899906842624
                            minimum: 0
                            type: integer
                          namespaceBytes:
                            description: >-
                              The budget for the objects of each namespace. The data that they refer to may
                              cost half as much again. The newest objects that exceed it are rejected.
                            format: int64
                            maximum: 1125899906842624
                            minimum: 0
                            type: integer
                          namespaces:
                            additionalProperties:
                              format: int64
                              maximum: 1125899906842624
                              minimum: 0
                              type: integer
                            description: Budgets for individual namespaces, which replace `namespaceBytes`.
                            type: object
                        type: object
                      crossNamespacePaths:
                        description: >-
                          Allow other namespaces to add paths to a host. The owner still controls
                          certificates, TLS mode and regex mode.
                        type: boolean
                      domains:
                        description: >-
                          Which namespaces may own which hosts. A `host` entry comes first, and then the
                          longest `domain`. Without an entry, a host belongs to the namespace that claimed
                          it first.
                        items:
                          properties:
                            domain:
                              description: A name such as example.com with everything below it, or `*` for all hosts.
                              maxLength: 253
                              pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*)$
                              type: string
                            host:
                              description: One name, one wildcard such as *.example.com, or `*` for the catch-all.
                              maxLength: 253
                              pattern: >-
                                ^([*]|([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*)$
                              type: string
                            namespaceSelector:
                              description: Selects further namespaces by their labels.
                              minProperties: 1
                              properties:
                                matchExpressions:
                                  description: Further requirements.
                                  items:
                                    properties:
                                      key:
                                        description: The key of the label.
                                        maxLength: 317
                                        type: string
                                      operator:
                                        description: How the label relates to the values.
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        maxLength: 12
                                        type: string
                                      values:
                                        description: The values for In and NotIn.
                                        items:
                                          maxLength: 317
                                          type: string
                                        maxItems: 256
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                    x-kubernetes-validations:
                                    - message: must have values for In and NotIn, and none for Exists and DoesNotExist
                                      rule: >-
                                        (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) &&
                                        size(self.values) > 0)
                                  maxItems: 8
                                  minItems: 1
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    maxLength: 317
                                    type: string
                                  description: Labels that must have these values.
                                  maxProperties: 64
                                  minProperties: 1
                                  type: object
                              type: object
                            namespaces:
                              description: The namespaces that may own it; `*` matches all.
                              items:
                                maxLength: 63
                                pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                                type: string
                              maxItems: 4096
                              type: array
                          type: object
                          x-kubernetes-validations:
                          - message: must have either domain or host, and namespaces or namespaceSelector
                            rule: >-
                              has(self.domain) != has(self.host) && (has(self.namespaces) ||
                              has(self.namespaceSelector))
                        maxItems: 10000
                        type: array
                      externalNames:
                        description: >-
                          Namespaces whose ExternalName Services may be backends. One can point at
                          another namespace's Service and so bypass its access control.
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      globalAuthOptOut:
                        description: "Namespaces that may set `enable-global-auth: \"false\"`, and where `auth-url` replaces global authentication."
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      hostReservationSeconds:
                        description: >-
                          How long a released host stays reserved for its namespace, 3600 by default.
                          With 0, a waiting claim of another namespace gets it at once.
                        format: int32
                        maximum: 86400
                        minimum: 0
                        type: integer
                      ignoreSnippets:
                        description: >-
                          Namespaces where snippets and ModSecurity are ignored with a warning instead of
                          rejecting the Ingress.
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      requireAssignment:
                        description: Refuse every host that no entry of `domains` matches, including the catch-all.
                        type: boolean
                      requiredPolicies:
                        description: >-
                          RoutePolicies that apply to all Ingresses and routes of a domain, or to all
                          routes of a Gateway. These are not served while the policy is missing or invalid.
                        items:
                          properties:
                            domain:
                              description: A name such as example.com with everything below it, or `*` for all hosts.
                              maxLength: 253
                              pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*)$
                              type: string
                            gateway:
                              description: A Gateway, as NAMESPACE/NAME.
                              maxLength: 317
                              pattern: >-
                                ^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              type: string
                            policy:
                              description: The RoutePolicy, as NAMESPACE/NAME.
                              maxLength: 317
                              pattern: >-
                                ^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              type: string
                          required:
                          - policy
                          type: object
                          x-kubernetes-validations:
                          - message: must have either domain or gateway
                            rule: has(self.domain) != has(self.gateway)
                        maxItems: 256
                        type: array
                      subrequestCAs:
                        description: >-
                          CA certificates in PEM that count beside the public ones for the HTTPS URLs of
                          authentication services, key sets, OpenID providers and mirrors.
                        maxLength: 32768
                        type: string
                      subrequestTargets:
                        description: "What every namespace may name in the URL of a mirror, authentication service or key set, in addition to its own Services and public addresses: a Service as `NAMESPACE/NAME` or `NAMESPACE/*`, a host name, an address or a CIDR. Tenants can send any request to these."
                        items:
                          maxLength: 253
                          pattern: ^[-_.:a-z0-9]+(/([*]|[-a-z0-9]+))?$
                          type: string
                        maxItems: 256
                        type: array
                      unverifiedBackends:
                        description: "Namespaces that may set `proxy-ssl-verify: \"off\"`."
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                    type: object
                  tls:
                    description: TLS settings for client connections.
                    properties:
                      acme:
                        description: >-
                          Order ACME certificates, if the controller has a directory. Set it to false if
                          the CA cannot reach the fleet.
                        type: boolean
                      defaultCertificate:
                        description: "The Secret for hosts without a certificate: a name in the namespace of the ProxyFleet, or `namespace/name` with a ReferenceGrant. Without it, proxies use a self-signed certificate (`--default-ssl-certificate`)."
                        maxLength: 317
                        pattern: >-
                          ^([a-z0-9]([-a-z0-9]*[a-z0-9])?/)?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      http2:
                        description: Offer HTTP/2 (`use-http2`).
                        type: boolean
                      http3:
                        description: >-
                          Serve HTTP/3 on the UDP port with the number of each HTTPS port. It is off
                          unless set, needs TLS 1.3, and cannot be combined with the PROXY protocol.
                        type: boolean
                      offloadedPorts:
                        description: >-
                          The public ports on which a layer 4 load balancer terminates TLS. They accept
                          plain HTTP, which counts as HTTPS. Gateway listeners on them need the protocol
                          HTTP.
                        items:
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        maxItems: 64
                        type: array
                      rejectHandshake:
                        description: Reject TLS handshakes for unknown server names (`ssl-reject-handshake`).
                        type: boolean
                      versions:
                        description: The allowed TLS versions (`ssl-protocols`).
                        items:
                          description: A version of TLS.
                          enum:
                          - TLSv1.2
                          - TLSv1.3
                          type: string
                        maxItems: 2
                        minItems: 1
                        type: array
                    type: object
                  tracing:
                    description: Which requests are traced, if the proxies have a collector.
                    properties:
                      enabled:
                        description: Record a span per request (`enable-opentelemetry`).
                        type: boolean
                      trustIncomingSpan:
                        description: Continue the client's trace (`opentelemetry-trust-incoming-span`).
                        type: boolean
                    type: object
                type: object
              strategy:
                description: >-
                  The update strategy of the Deployment (apps/v1 DeploymentStrategy). By default,
                  a new proxy is ready before an old one terminates.
                type: object
                x-kubernetes-preserve-unknown-fields: true
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Delete=false
    helm.sh/resource-policy: keep
  labels:
    gateway.networking.k8s.io/policy: Inherited
  name: routepolicies.scalws.io
spec:
  group: scalws.io
  names:
    categories:
    - scalws
    kind: RoutePolicy
    listKind: RoutePolicyList
    plural: routepolicies
    shortNames:
    - rpol
    singular: routepolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Accepted")].status
      name: ACCEPTED
      type: string
    - jsonPath: .status.conditions[?(@.type=="Accepted")].reason
      name: REASON
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          RoutePolicy adds access control, header changes and fixed responses to the
          Ingresses and Gateway API routes of its namespace.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: >-
              Access control, headers, fixed responses and forwarding settings for the routes
              that the policy is attached to.
            properties:
              allowSourceRanges:
                description: The CIDRs or IP addresses of the allowed clients. All others get 403.
                items:
                  type: string
                minItems: 1
                type: array
              authRequestHeaders:
                description: >-
                  Changes to the headers that are sent to the externalAuth of this policy and to
                  the auth-url of an Ingress.
                properties:
                  remove:
                    description: The names of the headers to remove.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  set:
                    description: The headers to set, replacing those of the client.
                    items:
                      description: A request header.
                      properties:
                        name:
                          description: The name.
                          type: string
                        value:
                          description: >-
                            The value, with variables such as $host. $$ is a dollar sign. A value that
                            expands to nothing removes the header.
                          type: string
                      required:
                      - name
                      - value
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
              backendAddress:
                description: >-
                  Sends HTTP requests to the Endpoints (the default) or the ClusterIP of a
                  Service, as service meshes need. Headless Services and those with forbidden endpoints
                  always use their endpoints. The most specific level wins.
                enum:
                - Endpoints
                - ClusterIP
                type: string
              backendProxyProtocol:
                description: >-
                  Starts each TCP connection to the backend with a PROXY protocol header of this
                  version. HTTP requests then get a new connection each. The most specific level
                  wins.
                enum:
                - None
                - V1
                - V2
                type: string
              basicAuth:
                description: Basic authentication (RFC 7617).
                properties:
                  format:
                    description: >-
                      Htpasswd (the default) reads a password file from the key auth. Map reads one
                      password hash per key.
                    enum:
                    - Htpasswd
                    - Map
                    type: string
                  realm:
                    description: The realm that browsers show.
                    type: string
                  secretName:
                    description: The Secret with the users, in the namespace of the policy.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - secretName
                type: object
                x-kubernetes-preserve-unknown-fields: true
              compression:
                description: >-
                  Response compression, instead of that of the fleet. The most specific level
                  wins.
                properties:
                  encodings:
                    description: The content codings, preferred first. An empty list turns compression off.
                    items:
                      description: A content coding.
                      enum:
                      - gzip
                      - br
                      - zstd
                      type: string
                    maxItems: 3
                    type: array
                  minBytes:
                    description: Responses with a smaller Content-Length are not compressed. Defaults to 256.
                    format: int32
                    maximum: 2147483647
                    minimum: 0
                    type: integer
                  types:
                    description: The media types to compress; `*` matches all. Defaults to the common text types.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 16
                    type: array
                required:
                - encodings
                type: object
                x-kubernetes-preserve-unknown-fields: true
              cors:
                description: Cross-origin resource sharing, as in the CORS filter of the Gateway API.
                properties:
                  allowCredentials:
                    description: Whether requests may carry credentials.
                    type: boolean
                  allowHeaders:
                    description: The allowed request headers, or `*`.
                    items:
                      type: string
                    type: array
                  allowMethods:
                    description: The allowed methods, or `*`.
                    items:
                      type: string
                    type: array
                  allowOrigins:
                    description: "The allowed origins: `*`, or `scheme://host[:port]`, where the host may start with `*.`."
                    items:
                      type: string
                    type: array
                  exposeHeaders:
                    description: The response headers that scripts may read.
                    items:
                      type: string
                    type: array
                  maxAge:
                    description: How long a preflight response may be cached, in seconds. Defaults to 5.
                    format: int32
                    maximum: 2147483647
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
              denySourceRanges:
                description: >-
                  The CIDRs or IP addresses of the clients that get 403, regardless of their
                  credentials.
                items:
                  type: string
                type: array
              ejectAfterErrors:
                description: >-
                  Ejects an endpoint after this many consecutive 5xx responses, which clients may
                  be able to provoke. At most a third of the endpoints are ejected. 0 turns this
                  off. The most specific level wins.
                format: int32
                maximum: 255
                minimum: 0
                type: integer
              errorPages:
                description: >-
                  Replaces the error responses of the backend, and those for its failures, with
                  pages of the same status. Of the denials, only the pages of an OIDC login are
                  replaced. The most specific level wins.
                properties:
                  backendRef:
                    description: The Service that serves the pages. Required unless statusCodes is empty.
                    properties:
                      name:
                        description: The name of the Service.
                        maxLength: 63
                        minLength: 1
                        type: string
                      port:
                        description: The port of the Service.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                    required:
                    - name
                    - port
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  statusCodes:
                    description: The statuses that get a page. An empty list turns error pages off.
                    items:
                      format: int32
                      maximum: 599
                      minimum: 400
                      type: integer
                    maxItems: 32
                    type: array
                required:
                - statusCodes
                type: object
                x-kubernetes-preserve-unknown-fields: true
              externalAuth:
                description: >-
                  Asks a service whether to admit each request, such as a login service or a web
                  application firewall.
                properties:
                  allowedHeaders:
                    description: >-
                      With backendRef, the client's headers that the service gets. HTTP always adds
                      Authorization, and GRPC sends all headers if the list is empty.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  alwaysSetCookie:
                    description: >-
                      With url, passes the service's Set-Cookie to the client for every status, not
                      only below 400.
                    type: boolean
                  backendRef:
                    description: "A Service that is called as for the ExternalAuth filter of the Gateway API. It requires satisfy: All."
                    properties:
                      name:
                        description: The name of the Service.
                        maxLength: 63
                        minLength: 1
                        type: string
                      namespace:
                        description: >-
                          Defaults to the namespace of the policy. Another namespace needs a
                          ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        type: string
                      port:
                        description: The port of the Service.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                    required:
                    - name
                    - port
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  forwardBody:
                    description: With backendRef, sends the request body to the service.
                    properties:
                      allowPartial:
                        description: >-
                          Sends only the first maxBytes of a larger body, and no body of a gRPC call. The
                          rest is not inspected, so a client can hide an attack behind padding.
                        type: boolean
                      maxBytes:
                        description: A larger body gets 413, unless allowPartial is set.
                        format: int32
                        maximum: 1048576
                        minimum: 1
                        type: integer
                    required:
                    - maxBytes
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  method:
                    description: With url, the method of the authentication request. Defaults to GET.
                    enum:
                    - GET
                    - HEAD
                    - POST
                    type: string
                  path:
                    description: With backendRef and HTTP, a prefix for the path of the request.
                    maxLength: 1024
                    type: string
                  protocol:
                    description: >-
                      With backendRef, HTTP (the default) or GRPC, which is Envoy's ext_authz
                      protocol.
                    enum:
                    - HTTP
                    - GRPC
                    type: string
                  responseHeaders:
                    description: >-
                      The headers that are copied from the service's response to the backend request.
                      Clients cannot set them.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  signinRedirectParam:
                    description: The query parameter of signinURL that gets the original URL. Defaults to rd.
                    type: string
                  signinURL:
                    description: With url, where clients are redirected when the service returns 401.
                    type: string
                  timeoutMilliseconds:
                    description: >-
                      How long the proxy waits for the service before it returns 500. Defaults to
                      30000.
                    format: int32
                    maximum: 60000
                    minimum: 1
                    type: integer
                  url:
                    description: >-
                      The HTTP or HTTPS URL of a service that is called as for the annotation
                      auth-url. Its path and query may have variables.
                    maxLength: 4096
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-preserve-unknown-fields: true
              jwt:
                description: "Validates the JSON Web Token (RFC 7519) in the header `Authorization: Bearer` or in a cookie."
                properties:
                  additionalIssuers:
                    description: Further issuers whose tokens are accepted. The iss claim of a token selects one.
                    items:
                      description: An issuer of tokens.
                      properties:
                        audiences:
                          description: >-
                            The aud claim must contain one of these. Required unless skipAudienceCheck is
                            set.
                          items:
                            type: string
                          maxItems: 16
                          minItems: 1
                          type: array
                        issuer:
                          description: The value of the iss claim.
                          minLength: 1
                          type: string
                        jwks:
                          description: The public keys, as a JSON Web Key Set (RFC 7517). Set exactly one field.
                          properties:
                            configMapName:
                              description: A ConfigMap in the namespace of the policy, with the key jwks.json.
                              type: string
                            secretName:
                              description: A Secret in the namespace of the policy, with the key jwks.json.
                              type: string
                            url:
                              description: The URL from which each proxy fetches the keys, without variables.
                              type: string
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        skipAudienceCheck:
                          description: >-
                            Accepts every token of this issuer, even one that was issued for another
                            service.
                          type: boolean
                      required:
                      - issuer
                      - jwks
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 7
                    type: array
                  audiences:
                    description: >-
                      The aud claim must contain one of these. Required unless skipAudienceCheck is
                      set.
                    items:
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                  claimsToHeaders:
                    description: >-
                      The claims that are passed to the backend as headers. Clients cannot set these
                      headers.
                    items:
                      description: A claim and the header that carries it.
                      properties:
                        claim:
                          description: >-
                            The name of the claim. Dots separate the names of nested objects, as in
                            realm_access.roles.
                          type: string
                        header:
                          description: The name of the header.
                          type: string
                      required:
                      - claim
                      - header
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                  cookieName:
                    description: >-
                      A cookie that may carry the token instead of the header. If a request has both,
                      both must be valid.
                    maxLength: 256
                    minLength: 1
                    type: string
                  issuer:
                    description: The required value of the iss claim.
                    minLength: 1
                    type: string
                  jwks:
                    description: The public keys, as a JSON Web Key Set (RFC 7517). Set exactly one field.
                    properties:
                      configMapName:
                        description: A ConfigMap in the namespace of the policy, with the key jwks.json.
                        type: string
                      secretName:
                        description: A Secret in the namespace of the policy, with the key jwks.json.
                        type: string
                      url:
                        description: The URL from which each proxy fetches the keys, without variables.
                        type: string
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  requiredClaims:
                    description: A valid token gets 403 unless it has all of these claims.
                    items:
                      description: A claim that a token must have.
                      properties:
                        claim:
                          description: >-
                            The name of the claim. Dots separate the names of nested objects, as in
                            realm_access.roles.
                          type: string
                        values:
                          description: >-
                            The claim must be one of these, or be a list that contains one. The claims
                            scope and scp are split at spaces.
                          items:
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                      required:
                      - claim
                      - values
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                  skipAudienceCheck:
                    description: >-
                      Accepts every token of this issuer, even one that was issued for another
                      service.
                    type: boolean
                required:
                - issuer
                - jwks
                type: object
                x-kubernetes-preserve-unknown-fields: true
              limits:
                description: Rate and concurrency limits, by default per client and proxy.
                properties:
                  allClients:
                    description: Counts the requests of all clients together, instead of those of each address.
                    type: boolean
                  byClaim:
                    description: Counts by this claim, which jwt or oidc has validated, instead of the address.
                    maxLength: 256
                    minLength: 1
                    type: string
                  byHeader:
                    description: Counts by this request header instead of the address. Clients choose its value.
                    maxLength: 256
                    minLength: 1
                    type: string
                  concurrent:
                    description: The maximum number of requests in flight.
                    format: int32
                    maximum: 2147483647
                    minimum: 1
                    type: integer
                  exemptSourceRanges:
                    description: The CIDRs or IP addresses of the clients without limits.
                    items:
                      type: string
                    type: array
                  fleetWide:
                    description: >-
                      Applies the rates to all proxies together, if the fleet has a rate limit store.
                      Otherwise each proxy counts alone.
                    type: boolean
                  perRoute:
                    description: >-
                      Counts separately for each Ingress or route. Otherwise all routes of the policy
                      share the counters.
                    type: boolean
                  rates:
                    description: Rate limits, all of which apply.
                    items:
                      description: A rate of requests.
                      properties:
                        burst:
                          description: The number of additional requests that are allowed at once. Defaults to 0.
                          format: int32
                          maximum: 2147483647
                          minimum: 0
                          type: integer
                        periodSeconds:
                          description: The period in seconds. Defaults to 1.
                          format: int32
                          maximum: 2147483647
                          minimum: 1
                          type: integer
                        requests:
                          description: The number of requests per period.
                          format: int32
                          maximum: 2147483647
                          minimum: 1
                          type: integer
                      required:
                      - requests
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 4
                    type: array
                  statusCode:
                    description: The status of a request above a limit. Defaults to 429.
                    format: int32
                    maximum: 599
                    minimum: 400
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
              loadBalancing:
                description: How the endpoint for a request is selected. The most specific level wins.
                properties:
                  algorithm:
                    description: >-
                      LeastLoaded, RoundRobin or ConsistentHash. The last hashes the header, the
                      cookie, or else the client address.
                    enum:
                    - LeastLoaded
                    - RoundRobin
                    - ConsistentHash
                    type: string
                  cookie:
                    description: >-
                      The name of the cookie to hash. A request without it goes to the least loaded
                      endpoint.
                    maxLength: 256
                    minLength: 1
                    type: string
                  header:
                    description: >-
                      The name of the header to hash. A request without it goes to the least loaded
                      endpoint.
                    maxLength: 256
                    minLength: 1
                    type: string
                required:
                - algorithm
                type: object
                x-kubernetes-preserve-unknown-fields: true
              maxBodyBytes:
                description: >-
                  The maximum size of a request body. 0 is unlimited. If several limits are set
                  for a route, the smallest applies.
                format: int64
                maximum: 1125899906842624
                minimum: 0
                type: integer
              oidc:
                description: >-
                  Requires a login with an OpenID Connect provider. The session is an encrypted
                  cookie.
                properties:
                  additionalHosts:
                    description: >-
                      Hosts that a login and a logout also visit, so that a page can call them. Their
                      routes must have this policy, or one with the same issuer, client and Secret.
                    items:
                      type: string
                    maxItems: 4
                    type: array
                  allowUnverifiedEmail:
                    description: >-
                      Lets an address count although email_verified is false. Set it only if users
                      cannot choose their address.
                    type: boolean
                  allowedOrigins:
                    description: >-
                      Further origins, such as https://app.example.com, whose pages may use the
                      session for unsafe methods and WebSockets. Those that the route's CORS allows with
                      credentials need no entry.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  backendRef:
                    description: >-
                      The Service through which the proxies reach the provider, instead of the
                      address of issuer. The connection has TLS only with a BackendTLSPolicy.
                    properties:
                      name:
                        description: The name of the Service.
                        maxLength: 63
                        minLength: 1
                        type: string
                      namespace:
                        description: >-
                          Defaults to the namespace of the policy. Another namespace needs a
                          ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        type: string
                      port:
                        description: The port of the Service.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                    required:
                    - name
                    - port
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  claimsToHeaders:
                    description: >-
                      The claims that are passed to the backend as headers. Clients cannot set these
                      headers.
                    items:
                      description: A claim and the header that carries it.
                      properties:
                        claim:
                          description: >-
                            The name of the claim. Dots separate the names of nested objects, as in
                            realm_access.roles.
                          type: string
                        header:
                          description: The name of the header.
                          type: string
                      required:
                      - claim
                      - header
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                  clientID:
                    description: The ID under which the application is registered with the provider.
                    maxLength: 512
                    minLength: 1
                    type: string
                  clientSecretName:
                    description: >-
                      A Secret in the namespace of the policy, with the keys client-secret and
                      cookie-key (at least 32 random bytes). If it has ca.crt, the provider is verified with
                      that instead of the system CAs.
                    maxLength: 253
                    minLength: 1
                    type: string
                  forwardToken:
                    description: >-
                      Sends the AccessToken or the IDToken to the backend as a bearer token, and
                      refreshes it.
                    enum:
                    - AccessToken
                    - IDToken
                    type: string
                  issuer:
                    description: >-
                      The HTTPS URL of the provider, exactly as in the issuer field of its
                      /.well-known/openid-configuration.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  logoutURL:
                    description: >-
                      Replaces the provider's end_session_endpoint. A parameter that this URL has is
                      not added.
                    maxLength: 2048
                    type: string
                  requiredClaims:
                    description: >-
                      A user gets 403 unless the ID token or the UserInfo endpoint had all of these
                      claims.
                    items:
                      description: A claim that a token must have.
                      properties:
                        claim:
                          description: >-
                            The name of the claim. Dots separate the names of nested objects, as in
                            realm_access.roles.
                          type: string
                        values:
                          description: >-
                            The claim must be one of these, or be a list that contains one. The claims
                            scope and scp are split at spaces.
                          items:
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                      required:
                      - claim
                      - values
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                  scopes:
                    description: The scopes to request besides openid, such as email.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                  sessionLifetimeSeconds:
                    description: >-
                      How long a session lasts after the login, in seconds. Defaults to 28800, which
                      is 8 hours.
                    format: int32
                    maximum: 2592000
                    minimum: 1
                    type: integer
                required:
                - issuer
                - clientID
                - clientSecretName
                type: object
                x-kubernetes-preserve-unknown-fields: true
              requestHeaders:
                description: Changes to the headers that are sent to the backend.
                properties:
                  remove:
                    description: The names of the headers to remove.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  set:
                    description: The headers to set, replacing those of the client.
                    items:
                      description: A request header.
                      properties:
                        name:
                          description: The name.
                          type: string
                        value:
                          description: >-
                            The value, with variables such as $host. $$ is a dollar sign. A value that
                            expands to nothing removes the header.
                          type: string
                      required:
                      - name
                      - value
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
              responseHeaders:
                description: "Changes to the response headers: first remove, then set, then add."
                properties:
                  add:
                    description: The headers to add, keeping those of the backend.
                    items:
                      description: A response header.
                      properties:
                        name:
                          description: The name.
                          type: string
                        onlyOnSuccess:
                          description: >-
                            Applies only to the statuses 200, 201, 204, 206, 301, 302, 303, 304, 307 and
                            308.
                          type: boolean
                        value:
                          description: The value, with variables such as $host. $$ is a dollar sign.
                          type: string
                      required:
                      - name
                      - value
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                  remove:
                    description: The names of the headers to remove.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  set:
                    description: The headers to set, replacing those of the backend.
                    items:
                      description: A response header.
                      properties:
                        name:
                          description: The name.
                          type: string
                        onlyOnSuccess:
                          description: >-
                            Applies only to the statuses 200, 201, 204, 206, 301, 302, 303, 304, 307 and
                            308.
                          type: boolean
                        value:
                          description: The value, with variables such as $host. $$ is a dollar sign.
                          type: string
                      required:
                      - name
                      - value
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
              retry:
                description: When requests are retried. The most specific level wins.
                properties:
                  attempts:
                    description: The maximum number of retries. 0 turns them off.
                    format: int32
                    maximum: 10
                    minimum: 0
                    type: integer
                  backoffMilliseconds:
                    description: The base interval of the exponential backoff. Defaults to 25.
                    format: int32
                    maximum: 2147483647
                    minimum: 0
                    type: integer
                  nonIdempotent:
                    description: Also retries POST, PATCH and gRPC requests that the backend may have processed.
                    type: boolean
                  statusCodes:
                    description: The response statuses that are retried.
                    items:
                      format: int32
                      maximum: 599
                      minimum: 400
                      type: integer
                    maxItems: 16
                    type: array
                required:
                - attempts
                type: object
                x-kubernetes-preserve-unknown-fields: true
              rules:
                description: >-
                  Fixed responses and redirects. The first rule that matches responds, before
                  this policy's authentication.
                items:
                  description: A fixed response or redirect. Set exactly one of respond and redirect.
                  properties:
                    redirect:
                      description: A redirect.
                      properties:
                        statusCode:
                          description: The status. Defaults to 302.
                          enum:
                          - 301
                          - 302
                          - 303
                          - 307
                          - 308
                          format: int32
                          maximum: 65535
                          minimum: 0
                          type: integer
                        url:
                          description: An HTTP or HTTPS URL, or a path, with variables such as $request_uri.
                          type: string
                      required:
                      - url
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    respond:
                      description: A fixed response. To deny a request, use the status 403.
                      properties:
                        body:
                          description: The body, without variables. Defaults to the reason phrase.
                          maxLength: 4096
                          type: string
                        contentType:
                          description: The Content-Type of the body. Defaults to text/plain.
                          type: string
                        statusCode:
                          description: The status.
                          format: int32
                          maximum: 599
                          minimum: 200
                          type: integer
                      required:
                      - statusCode
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    when:
                      description: >-
                        The conditions, all of which must hold. A rule without conditions matches every
                        request.
                      items:
                        description: >-
                          A condition. Set exactly one of path, methods, host, header, sourceRanges and
                          scheme.
                        properties:
                          header:
                            description: Matches any value of a header. An absent header counts as empty.
                            properties:
                              exact:
                                description: Whole values.
                                items:
                                  type: string
                                type: array
                              name:
                                description: The name of the header.
                                type: string
                              prefix:
                                description: String prefixes.
                                items:
                                  type: string
                                type: array
                              regex:
                                description: >-
                                  Regular expressions, which are unanchored, and case-sensitive unless they start
                                  with (?i).
                                items:
                                  type: string
                                type: array
                            required:
                            - name
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          host:
                            description: Matches the host, in lower case and without the port.
                            properties:
                              exact:
                                description: Whole values.
                                items:
                                  type: string
                                type: array
                              prefix:
                                description: String prefixes. /admin also matches /administrator.
                                items:
                                  type: string
                                type: array
                              regex:
                                description: >-
                                  Regular expressions, which are unanchored, and case-sensitive unless they start
                                  with (?i).
                                items:
                                  type: string
                                type: array
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          methods:
                            description: Matches one of these methods, in upper case.
                            items:
                              type: string
                            minItems: 1
                            type: array
                          not:
                            description: Inverts the condition.
                            type: boolean
                          path:
                            description: Matches the normalized path, before any rewrite.
                            properties:
                              exact:
                                description: Whole values.
                                items:
                                  type: string
                                type: array
                              prefix:
                                description: String prefixes. /admin also matches /administrator.
                                items:
                                  type: string
                                type: array
                              regex:
                                description: >-
                                  Regular expressions, which are unanchored, and case-sensitive unless they start
                                  with (?i).
                                items:
                                  type: string
                                type: array
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scheme:
                            description: Matches the scheme that the client used, which a trusted proxy may report.
                            enum:
                            - http
                            - https
                            type: string
                          sourceRanges:
                            description: Matches the clients with these CIDRs or IP addresses.
                            items:
                              type: string
                            minItems: 1
                            type: array
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 16
                      type: array
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 64
                type: array
              satisfy:
                description: >-
                  Whether All (the default) or Any of allowSourceRanges, basicAuth, jwt, oidc and
                  externalAuth of this policy must pass.
                enum:
                - All
                - Any
                type: string
              slowStartSeconds:
                description: >-
                  The time over which the share of a new endpoint grows from a tenth to a full
                  one. Hashing and session affinity ignore it. 0 turns it off. The most specific
                  level wins.
                format: int32
                maximum: 3600
                minimum: 0
                type: integer
              targetRefs:
                description: >-
                  The Gateway API objects in this namespace that the policy applies to. They lose
                  its protection if the policy is deleted, so prefer an ExtensionRef filter for
                  authentication. Ingresses use the annotation scalws.io/policy.
                items:
                  description: An object of the Gateway API in the namespace of the policy.
                  properties:
                    group:
                      description: The API group.
                      enum:
                      - gateway.networking.k8s.io
                      type: string
                    kind:
                      description: The kind.
                      enum:
                      - Gateway
                      - ListenerSet
                      - HTTPRoute
                      - GRPCRoute
                      - TLSRoute
                      - TCPRoute
                      - UDPRoute
                      type: string
                    name:
                      description: The name of the object.
                      maxLength: 253
                      minLength: 1
                      type: string
                    sectionName:
                      description: >-
                        The name of a listener or rule. Defaults to the whole object, which for a
                        Gateway includes its ListenerSets.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - group
                  - kind
                  - name
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 16
                type: array
              timeouts:
                description: >-
                  The timeouts for requests to the backend. For each of them, the most specific
                  level wins.
                properties:
                  backendRequestSeconds:
                    description: The timeout for each attempt. 0 is unlimited.
                    format: int32
                    maximum: 2147483647
                    minimum: 0
                    type: integer
                  connectSeconds:
                    description: The timeout for connecting to an endpoint.
                    format: int32
                    maximum: 75
                    minimum: 1
                    type: integer
                  idleSeconds:
                    description: >-
                      How long a request, response or WebSocket may carry no data. 0 is unlimited,
                      which is also the default if this policy sets requestSeconds or
                      backendRequestSeconds.
                    format: int32
                    maximum: 2147483647
                    minimum: 0
                    type: integer
                  requestSeconds:
                    description: >-
                      The timeout for the whole request and its response, including retries. 0 is
                      unlimited.
                    format: int32
                    maximum: 2147483647
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
            type: object
            x-kubernetes-preserve-unknown-fields: true
          status:
            default:
              observedGeneration: -1
            description: The status.
            properties:
              ancestors:
                description: The status for each of targetRefs (GEP-713).
                items:
                  properties:
                    ancestorRef:
                      description: The target.
                      properties:
                        group:
                          description: The API group.
                          type: string
                        kind:
                          description: The kind.
                          type: string
                        name:
                          description: The name.
                          type: string
                        namespace:
                          description: The namespace.
                          type: string
                        sectionName:
                          description: The listener or rule.
                          type: string
                      type: object
                    conditions:
                      description: Accepted.
                      items:
                        description: A condition (metav1.Condition).
                        properties:
                          lastTransitionTime:
                            description: The time when the status last changed.
                            format: date-time
                            type: string
                          message:
                            description: A human-readable explanation.
                            type: string
                          observedGeneration:
                            description: The ProxyFleet generation that this condition is based on.
                            format: int64
                            type: integer
                          reason:
                            description: A machine-readable reason.
                            type: string
                          status:
                            description: True, False or Unknown.
                            type: string
                          type:
                            description: The condition type, such as Accepted.
                            type: string
                        required:
                        - type
                        - status
                        - reason
                        - lastTransitionTime
                        type: object
                      type: array
                      x-kubernetes-list-map-keys:
                      - type
                      x-kubernetes-list-type: map
                    controllerName:
                      description: The controller that wrote this entry.
                      type: string
                  type: object
                maxItems: 16
                type: array
              conditions:
                description: >-
                  Accepted, ResolvedRefs and Ready. What one fleet refuses is reported on the
                  routes.
                items:
                  description: A condition (metav1.Condition).
                  properties:
                    lastTransitionTime:
                      description: The time when the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      type: string
                    observedGeneration:
                      description: The ProxyFleet generation that this condition is based on.
                      format: int64
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    type:
                      description: The condition type, such as Accepted.
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: >-
                  The `metadata.generation` that this status is based on, or -1 before a
                  controller has seen the object.
                format: int64
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
