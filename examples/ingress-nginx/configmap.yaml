apiVersion: v1
kind: ConfigMap
metadata: {name: ingress-nginx-controller, namespace: ingress-nginx}
data:
  proxy-body-size: 8m
  proxy-read-timeout: "120"
  use-forwarded-headers: "true"
  proxy-real-ip-cidr: 10.0.0.0/24
  use-gzip: "true"
