# See docs/guides/body-size-and-timeouts.md, which quotes these objects.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: uploads
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 8m
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "300"
spec:
  ingressClassName: scalws
  tls: [{hosts: [uploads.example.com], secretName: example-tls}]
  rules:
  - host: uploads.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: uploads, namespace: shop}
spec:
  maxBodyBytes: 8388608
  timeouts: {idleSeconds: 300}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: uploads, namespace: shop}
spec:
  parentRefs: [{name: public, sectionName: https}]
  hostnames: [uploads.example.org]
  rules:
  - filters:
    - type: ExtensionRef
      extensionRef: {group: scalws.io, kind: RoutePolicy, name: uploads}
    backendRefs: [{name: api, port: 80}]
