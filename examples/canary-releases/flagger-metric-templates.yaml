# Checks for Flagger that read the metrics of ScalWS. Set both addresses to that of your Prometheus.
# See docs/guides/canary-releases.md.

# The percentage of the canary's requests that got neither a 5xx status nor a gRPC server error.
# Without requests, it has no value.
apiVersion: flagger.app/v1beta1
kind: MetricTemplate
metadata:
  name: scalws-success-rate
spec:
  provider:
    type: prometheus
    address: http://prometheus-operated.monitoring:9090
  query: |
    100 - 100 * (
      sum(
        rate(scalwsd_route_requests_total{
          route_namespace="{{ namespace }}", backend="{{ namespace }}/{{ service }}-canary", code=~"5.."
        }[{{ interval }}])
        or rate(scalwsd_route_grpc_calls_total{
          route_namespace="{{ namespace }}", backend="{{ namespace }}/{{ service }}-canary", code="2xx",
          grpc_status=~"UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS"
        }[{{ interval }}])
      )
      or vector(0)
    ) / sum(rate(scalwsd_route_requests_total{
      route_namespace="{{ namespace }}", backend="{{ namespace }}/{{ service }}-canary"
    }[{{ interval }}]))
---
# The 99th percentile of the canary's time to its response headers, in milliseconds.
apiVersion: flagger.app/v1beta1
kind: MetricTemplate
metadata:
  name: scalws-latency
spec:
  provider:
    type: prometheus
    address: http://prometheus-operated.monitoring:9090
  query: |
    1000 * histogram_quantile(0.99, sum by (le) (rate(scalwsd_route_upstream_duration_seconds_bucket{
      route_namespace="{{ namespace }}", backend="{{ namespace }}/{{ service }}-canary"
    }[{{ interval }}])))
