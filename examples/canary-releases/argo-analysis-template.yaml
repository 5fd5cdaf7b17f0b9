# Checks for Argo Rollouts that read the metrics of ScalWS. Set `prometheus` to the address of your Prometheus.
# See docs/guides/canary-releases.md.
apiVersion: argoproj.io/v1alpha1
kind: AnalysisTemplate
metadata:
  name: scalws
spec:
  args:
  - name: namespace
  - name: canary-service
  - name: prometheus
    value: http://prometheus-operated.monitoring:9090
  metrics:
  # The percentage of the canary's requests that got neither a 5xx status nor a gRPC server error.
  # Without requests, the measurement fails.
  - name: success-rate
    # Every release uses the same Service, so wait until the range has only requests to this one.
    initialDelay: 1m
    interval: 1m
    count: 3
    failureLimit: 1
    successCondition: len(result) == 1 && result[0] >= 99
    provider:
      prometheus:
        address: "{{args.prometheus}}"
        query: |
          100 - 100 * (
            sum(
              rate(scalwsd_route_requests_total{
                route_namespace="{{args.namespace}}", backend="{{args.namespace}}/{{args.canary-service}}", code=~"5.."
              }[1m])
              or rate(scalwsd_route_grpc_calls_total{
                route_namespace="{{args.namespace}}", backend="{{args.namespace}}/{{args.canary-service}}", code="2xx",
                grpc_status=~"UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS"
              }[1m])
            )
            or vector(0)
          ) / sum(rate(scalwsd_route_requests_total{
            route_namespace="{{args.namespace}}", backend="{{args.namespace}}/{{args.canary-service}}"
          }[1m]))
  # The 99th percentile of the canary's time to its response headers, in milliseconds.
  - name: latency
    initialDelay: 1m
    interval: 1m
    count: 3
    failureLimit: 1
    successCondition: len(result) == 1 && result[0] <= 500
    provider:
      prometheus:
        address: "{{args.prometheus}}"
        query: |
          1000 * histogram_quantile(0.99, sum by (le) (rate(scalwsd_route_upstream_duration_seconds_bucket{
            route_namespace="{{args.namespace}}", backend="{{args.namespace}}/{{args.canary-service}}"
          }[1m])))
