# Written from the types of the controller (`scalwsctl crds`): change those, not this.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "ProxyFleet declares a set of proxy pods with one configuration. It receives nothing by itself: an IngressClass or GatewayClass has to name it in its parameters."
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: "What the fleet is: the pods that may be its proxies, and the ports that they listen on. Which classes it serves is not said here but by the IngressClass or GatewayClass, whose parameters name the fleet."
            properties:
              addresses:
                description: IP addresses or DNS names to write there instead of those of the Service.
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
              ingress:
                description: What holds for all Ingresses of the fleet.
                properties:
                  accessLog:
                    description: The form of access log lines (`log-format-upstream`, `disable-access-log`).
                    enum:
                    - Json
                    - IngressNginx
                    - None
                    type: string
                  annotationsPrefix:
                    description: >-
                      What the names of annotations begin with, before the `/`
                      (`--annotations-prefix`).
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  blockedSources:
                    description: Clients that get 403 from every Ingress, whatever it says (`block-cidrs`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a network such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  defaultBackend:
                    description: >-
                      Answers requests that match no rule, and has the error pages of Ingresses
                      without a default backend of their own.
                    properties:
                      port:
                        description: Its port; the first when left out.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      service:
                        description: The Service, in the namespace of the ProxyFleet (`--default-backend-service`).
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - service
                    type: object
                  defaults:
                    description: What an Ingress gets that does not have the annotation of the same name.
                    properties:
                      allowlistSourceRange:
                        description: "Clients that are let in; empty: all (`whitelist-source-range`)."
                        items:
                          maxLength: 49
                          type: string
                          x-kubernetes-validations:
                          - message: must be a network such as 10.0.0.0/8, or an IP address
                            rule: isCIDR(self) || isIP(self)
                        maxItems: 4096
                        type: array
                      customHttpErrors:
                        description: Statuses whose answers come from the default backend (`custom-http-errors`).
                        items:
                          format: int32
                          maximum: 599
                          minimum: 400
                          type: integer
                        maxItems: 200
                        type: array
                      denylistSourceRange:
                        description: Clients that get 403 (`denylist-source-range`).
                        items:
                          maxLength: 49
                          type: string
                          x-kubernetes-validations:
                          - message: must be a network such as 10.0.0.0/8, or an IP address
                            rule: isCIDR(self) || isIP(self)
                        maxItems: 4096
                        type: array
                      enableOpentelemetry:
                        description: Each request is a span (`enable-opentelemetry`).
                        type: boolean
                      forceSslRedirect:
                        description: Redirect to https in any case (`force-ssl-redirect`).
                        type: boolean
                      opentelemetryTrustIncomingSpan:
                        description: >-
                          A span joins the trace that the client names
                          (`opentelemetry-trust-incoming-span`).
                        type: boolean
                      preserveTrailingSlash:
                        description: The redirect to https keeps a slash at the end (`preserve-trailing-slash`).
                        type: boolean
                      proxyBodySize:
                        description: The most bytes of a request's body; 0 is without limit (`proxy-body-size`).
                        format: int64
                        maximum: 1125899906842624
                        minimum: 0
                        type: integer
                      proxyBuffering:
                        description: Read an answer ahead of a slow client (`proxy-buffering`).
                        type: boolean
                      proxyConnectTimeout:
                        description: Seconds to a connection with the backend (`proxy-connect-timeout`).
                        format: int32
                        maximum: 75
                        minimum: 1
                        type: integer
                      proxyNextUpstream:
                        description: What makes another try, in the words of the annotation (`proxy-next-upstream`).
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
                      proxyNextUpstreamTimeout:
                        description: >-
                          Seconds after which no try begins; 0 is without limit
                          (`proxy-next-upstream-timeout`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      proxyNextUpstreamTries:
                        description: The most tries (`proxy-next-upstream-tries`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      proxyReadTimeout:
                        description: Seconds between two reads from the backend (`proxy-read-timeout`).
                        format: int32
                        maximum: 2147483647
                        minimum: 1
                        type: integer
                      proxyRequestBuffering:
                        description: Read a request's body before a backend is chosen (`proxy-request-buffering`).
                        type: boolean
                      proxySendTimeout:
                        description: Seconds between two writes to the backend (`proxy-send-timeout`).
                        format: int32
                        maximum: 2147483647
                        minimum: 1
                        type: integer
                      roundRobin:
                        description: Take endpoints one after the other, not the less loaded of two (`load-balance`).
                        type: boolean
                      serviceUpstream:
                        description: Send to the cluster IP of a Service, not to its endpoints (`service-upstream`).
                        type: boolean
                      sslRedirect:
                        description: Redirect to https where the host has TLS (`ssl-redirect`).
                        type: boolean
                    type: object
                  forwarded:
                    description: Proxies in front of the fleet that name the client in a header.
                    properties:
                      addressOnly:
                        description: Believe only the address, not scheme, host and port (`enable-real-ip`).
                        type: boolean
                      append:
                        description: >-
                          Backends get the whole list of a trusted peer, not the client alone
                          (`compute-full-forwarded-for`).
                        type: boolean
                      header:
                        description: The header with the address of the client (`forwarded-for-header`).
                        maxLength: 256
                        pattern: ^[-A-Za-z0-9_.]+$
                        type: string
                      trustedProxies:
                        description: >-
                          Peers whose X-Forwarded headers count; those of all others never do
                          (`use-forwarded-headers`, `proxy-real-ip-cidr`).
                        items:
                          maxLength: 49
                          type: string
                          x-kubernetes-validations:
                          - message: must be a network such as 10.0.0.0/8, or an IP address
                            rule: isCIDR(self) || isIP(self)
                        maxItems: 4096
                        type: array
                    type: object
                  globalAuth:
                    description: External authentication for every Ingress.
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
                          Headers of the service's answer that go to the backend
                          (`global-auth-response-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be the name of a header, and none that the proxy alone writes, such as
                              Host or Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      signin:
                        description: Where a 401 leads (`global-auth-signin`).
                        maxLength: 4096
                        pattern: ^[!-~]*$
                        type: string
                      signinRedirectParam:
                        description: >-
                          The parameter of that URL that says where the client came from
                          (`global-auth-signin-redirect-param`).
                        maxLength: 256
                        pattern: ^[-A-Za-z0-9_.]+$
                        type: string
                      url:
                        description: The service that decides (`global-auth-url`).
                        maxLength: 4096
                        pattern: ^(https?|[$]scheme)://[!-~]+$
                        type: string
                    required:
                    - url
                    type: object
                  headers:
                    description: Headers of all requests and answers.
                    properties:
                      allowUnderscores:
                        description: >-
                          Pass on headers with an underscore in their names
                          (`enable-underscores-in-headers`).
                        type: boolean
                      hide:
                        description: Taken out of every answer (`hide-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be the name of a header, and none that the proxy alone writes, such as
                              Host or Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      request:
                        additionalProperties:
                          maxLength: 4096
                          pattern: ^[!-~]([ -~]*[!-~])?$
                          type: string
                        description: >-
                          Set on every request to a backend; the values are plain text
                          (`proxy-set-headers`).
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            each key must be the name of a header, and none that the proxy alone writes,
                            such as Host or Connection
                          rule: >-
                            self.all(k, k.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                            !k.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$'))
                      response:
                        additionalProperties:
                          maxLength: 4096
                          pattern: ^[!-~]([ -~]*[!-~])?$
                          type: string
                        description: Set on every answer; the values are plain text (`add-headers`).
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            each key must be the name of a header, and none that the proxy alone writes,
                            such as Host or Connection
                          rule: >-
                            self.all(k, k.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                            !k.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$'))
                    type: object
                  hsts:
                    description: Strict-Transport-Security (RFC 6797 section 6.1).
                    properties:
                      enabled:
                        description: Answers to https tell browsers to use nothing else for the host (`hsts`).
                        type: boolean
                      includeSubdomains:
                        description: For all names below the host too (`hsts-include-subdomains`).
                        type: boolean
                      maxAge:
                        description: For how many seconds (`hsts-max-age`).
                        format: int32
                        maximum: 2147483647
                        minimum: 0
                        type: integer
                      preload:
                        description: Browsers may ship with that knowledge (`hsts-preload`).
                        type: boolean
                    type: object
                  limitStatus:
                    description: >-
                      The status for a request above a limit (`limit-req-status-code`,
                      `limit-conn-status-code`).
                    format: int32
                    maximum: 599
                    minimum: 400
                    type: integer
                  noAuthPaths:
                    description: >-
                      Paths of Ingresses at or below these ask for no password and no external
                      authentication (`no-auth-locations`).
                    items:
                      maxLength: 1024
                      pattern: ^/[!-~]*$
                      type: string
                    maxItems: 64
                    type: array
                  noRedirectPaths:
                    description: >-
                      Paths of Ingresses at or below these are never redirected to https
                      (`no-tls-redirect-locations`).
                    items:
                      maxLength: 1024
                      pattern: ^/[!-~]*$
                      type: string
                    maxItems: 64
                    type: array
                  proxyProtocol:
                    description: >-
                      Peers that must begin with a header of the PROXY protocol; of no other is one
                      read (`use-proxy-protocol`, `proxy-real-ip-cidr`).
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: must be a network such as 10.0.0.0/8, or an IP address
                        rule: isCIDR(self) || isIP(self)
                    maxItems: 4096
                    type: array
                  publicPorts:
                    description: "The ports by which clients reach the fleet: those of its Service, not of its pods."
                    properties:
                      http:
                        description: >-
                          For X-Forwarded-Port. When left out 80, or the listener's own where a command
                          line gives that.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      https:
                        description: >-
                          For X-Forwarded-Port and redirects to https. When left out 443, or the
                          listener's own where a command line gives that.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                    type: object
                  redirectCode:
                    description: >-
                      The status of redirects to https and between a host and its www twin
                      (`http-redirect-code`).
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
                  tenancy:
                    description: What namespaces may do.
                    properties:
                      allowedResponseHeaders:
                        description: The headers that `custom-headers` may set (`global-allowed-response-headers`).
                        items:
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be the name of a header, and none that the proxy alone writes, such as
                              Host or Connection
                            rule: >-
                              self.matches('^[-A-Za-z0-9_.]{1,256}$') &&
                              !self.matches('^(?i)(connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings)$')
                        maxItems: 64
                        type: array
                      caps:
                        description: How much each namespace may have.
                        properties:
                          configMapBytes:
                            description: Bytes of the ConfigMaps that its Ingresses name.
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          hosts:
                            description: Hosts.
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          pools:
                            description: Pools.
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                          routes:
                            description: Paths, over all hosts.
                            format: int32
                            maximum: 2147483647
                            minimum: 0
                            type: integer
                        type: object
                      crossNamespacePaths:
                        description: >-
                          Other namespaces may add paths to a host. Its certificates, TLS mode and regex
                          mode stay its owner's.
                        type: boolean
                      globalAuthOptOut:
                        description: "Where `enable-global-auth: \"false\"` is honoured, and `auth-url` replaces the global one instead of adding to it."
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      ignoreSnippets:
                        description: >-
                          Where snippets and ModSecurity are ignored with a warning, and the Ingress is
                          served without them.
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                      namespaceCaps:
                        additionalProperties:
                          description: >-
                            How much one namespace may have in the fleet; 0 is without limit. Its youngest
                            Ingresses above a cap are refused.
                          properties:
                            configMapBytes:
                              description: Bytes of the ConfigMaps that its Ingresses name.
                              format: int32
                              maximum: 2147483647
                              minimum: 0
                              type: integer
                            hosts:
                              description: Hosts.
                              format: int32
                              maximum: 2147483647
                              minimum: 0
                              type: integer
                            pools:
                              description: Pools.
                              format: int32
                              maximum: 2147483647
                              minimum: 0
                              type: integer
                            routes:
                              description: Paths, over all hosts.
                              format: int32
                              maximum: 2147483647
                              minimum: 0
                              type: integer
                          type: object
                        description: Caps of single namespaces, in place of those.
                        type: object
                      unverifiedBackends:
                        description: "Where `proxy-ssl-verify: \"off\"` is honoured."
                        items:
                          maxLength: 63
                          pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                          type: string
                        maxItems: 4096
                        type: array
                    type: object
                  tls:
                    description: TLS towards clients.
                    properties:
                      defaultCertificate:
                        description: >-
                          The Secret, in the namespace of the ProxyFleet, for names without a
                          certificate. While there is none, each proxy makes one for itself
                          (`--default-ssl-certificate`).
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      http2:
                        description: Offer HTTP/2 (`use-http2`).
                        type: boolean
                      rejectHandshake:
                        description: Refuse the handshake for a name that no Ingress has (`ssl-reject-handshake`).
                        type: boolean
                      versions:
                        description: The versions that are spoken (`ssl-protocols`).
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
                    description: Where the spans of requests go.
                    properties:
                      host:
                        description: >-
                          The DNS name or IPv4 address of the collector; without one no span is made
                          (`otlp-collector-host`).
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      port:
                        description: Its port for OTLP over plain HTTP, not that for gRPC.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      sampledPerMillion:
                        description: >-
                          Of a million traces that begin here, how many are recorded (`otel-sampler`,
                          `otel-sampler-ratio`).
                        format: int32
                        maximum: 1000000
                        minimum: 0
                        type: integer
                      serviceName:
                        description: The service.name of the spans (`otel-service-name`).
                        maxLength: 253
                        minLength: 1
                        type: string
                    type: object
                type: object
              listeners:
                description: "The ports that the proxies listen on: one with protocol HTTP and one with protocol HTTPS. When left out, 80 and 443."
                items:
                  description: A port that the proxies listen on.
                  properties:
                    name:
                      description: Its name, unique in the fleet.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    port:
                      description: The port, in the pod.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      description: What is spoken on it.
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
                - message: >-
                    there must be one listener with protocol HTTP and one with protocol HTTPS, and
                    no other
                  rule: >-
                    self.size() == 2 && self.exists_one(l, l.protocol == 'HTTP') &&
                    self.exists_one(l, l.protocol == 'HTTPS')
                - message: every listener must have a port of its own
                  rule: self.all(l, self.exists_one(m, m.port == l.port))
              serviceName:
                description: >-
                  The Service, in the namespace of the ProxyFleet, by which the proxies are
                  reached. Its addresses are written into the status of the Ingresses that the fleet
                  serves.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
              workload:
                description: >-
                  The workload, in the namespace of the ProxyFleet, that a pod must belong to in
                  order to get the configuration of this fleet.
                properties:
                  kind:
                    description: Its kind.
                    enum:
                    - Deployment
                    - DaemonSet
                    - StatefulSet
                    type: string
                  name:
                    description: Its name.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: "must be a DNS label: at most 63 of a-z, 0-9 and '-', which neither begins nor ends it"
                      rule: self.size() <= 63 && self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                required:
                - kind
                - name
                type: object
            required:
            - workload
            type: object
          status:
            description: "How the fleet is: written by the controller that leads."
            properties:
              agents:
                description: "How many agents there are: those that are connected, and running pods of the workload that are not."
                format: int64
                minimum: 0
                type: integer
              conditions:
                description: >-
                  Whether the ProxyFleet is accepted, whether a class names it, and whether all
                  its proxies serve what is published.
                items:
                  description: A condition (metav1.Condition).
                  properties:
                    lastTransitionTime:
                      description: When the status became this one.
                      format: date-time
                      type: string
                    message:
                      description: A sentence for people.
                      type: string
                    observedGeneration:
                      description: The generation of the ProxyFleet that it speaks of.
                      format: int64
                      type: integer
                    reason:
                      description: A stable word for programs.
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    type:
                      description: Its type, such as Accepted.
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
                description: How many of them answer and have applied the generation.
                format: int64
                minimum: 0
                type: integer
              generation:
                description: The generation of the configuration of the fleet.
                format: int64
                minimum: 0
                type: integer
              lagSeconds:
                description: "How long the slowest of them took from the publication of its last generation to its verdict, in seconds. While one is waited for: for how long, rounded down to a power of two."
                format: double
                minimum: 0
                type: number
              notLive:
                description: How many resources are not live on some agent.
                format: int64
                minimum: 0
                type: integer
              observedGeneration:
                description: The generation of the ProxyFleet that this status speaks of.
                format: int64
                type: integer
              stuck:
                description: The first of stuckAgents and how many more there are, for the column.
                type: string
              stuckAgents:
                description: The first 20 agents that do not serve all that is published, the worst first.
                items:
                  description: An agent that does not serve all that is published.
                  properties:
                    message:
                      description: Why, for people.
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
