# The applications of docs/guides/debug-a-request.md. The test adds the pods and the certificate.
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: search}, spec: {selector: {app: search}, ports: [{port: 80, targetPort: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: cart}, spec: {selector: {app: api}, ports: [{port: 80, targetPort: 8000}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: api}, spec: {selector: {app: api}, ports: [{port: 80, targetPort: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: orders}, spec: {selector: {app: orders}, ports: [{port: 80, targetPort: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: id}, spec: {selector: {app: id}, ports: [{port: 80, targetPort: 8080}]}}
---
apiVersion: v1
kind: Secret
metadata: {name: sso}
stringData: {client-secret: not-the-right-one, cookie-key: 0123456789abcdef0123456789abcdef}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: sso}
spec:
  oidc: {issuer: 'https://id.example.com', clientID: store, clientSecretName: sso, backendRef: {name: id, port: 80}}
