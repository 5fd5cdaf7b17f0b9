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
