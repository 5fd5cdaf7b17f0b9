# Release edge in namespace proxies: only a fleet, with custom ports, served by the controllers of release scalws.
controller: {enabled: false}
fleet:
  ports: {http: 8080, https: 8443}
