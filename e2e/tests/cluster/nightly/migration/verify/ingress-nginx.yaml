# The old installation. Its Pod stays pending, and the test runs the controller in its name.
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: edge}}
---
{apiVersion: v1, kind: Pod, metadata: {name: controller, namespace: edge}, spec: {containers: [{name: controller, image: controller}]}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ingress-nginx-controller, namespace: edge}
data:
  global-auth-url: http://198.51.100.2:9000/check
  global-auth-signin: https://login.test/start
  proxy-set-headers: edge/headers
  worker-processes: "1"
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: headers, namespace: edge}, data: {X-Auth-User: ""}}
