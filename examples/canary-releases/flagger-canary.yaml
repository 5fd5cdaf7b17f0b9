# Releases the Deployment `web`, which is behind the Ingress `web`. Flagger creates the Services.
apiVersion: flagger.app/v1beta1
kind: Canary
metadata:
  name: web
spec:
  provider: nginx
  targetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  ingressRef: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: web}
  service: {port: 80, targetPort: 8080}
  analysis:
    interval: 1m
    threshold: 3
    stepWeights: [20, 50]
    metrics:
    - name: success-rate
      templateRef: {name: scalws-success-rate}
      thresholdRange: {min: 99}
      interval: 1m
    - name: latency
      templateRef: {name: scalws-latency}
      thresholdRange: {max: 500}
      interval: 1m
