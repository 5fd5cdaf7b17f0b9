# Alerting rules for Prometheus. Runbooks: docs/guides/monitoring.md.
groups:
- name: scalws
  rules:
  # Drops the state and controller labels, so that the alert survives a state change or a failover.
  - alert: ScalwsProxyStuck
    expr: max by (fleet, pod, node) (label_replace(scalws_controller_agent_stuck, "pod", "$1", "agent", "(.+)")) > 0
    for: 30s
    labels: {severity: warning}
    annotations:
      summary: Proxy {{ $labels.pod }}{{ with $labels.node }} on node {{ . }}{{ end }} of fleet {{ $labels.fleet }} is not current.
      description: It may serve old routes and endpoints. Run `scalwsctl agents`.
  # A ratio, so that a fleet scaled to zero does not fire.
  - alert: ScalwsFleetStuck
    expr: sum by (fleet) (scalws_controller_agents{state=~"current|not_live"}) / sum by (fleet) (scalws_controller_agents) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No proxy of fleet {{ $labels.fleet }} is applying changes.
      description: They serve their last configuration. Run `scalwsctl agents`.
  - alert: ScalwsPushSlow
    expr: histogram_quantile(0.99, sum by (fleet, lane, le) (rate(scalws_controller_push_lag_seconds_bucket[5m]))) > 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Changes of {{ $labels.lane }} take over a second to become live in fleet {{ $labels.fleet }}.
      description: The dashboard shows the slow stage.
  - alert: ScalwsNoLeader
    # Each installation has its own namespace. One whose pods are all gone is remembered for an hour.
    expr: >-
      (sum by (namespace) (scalws_controller_leader) or 0 * sum by (namespace) (max_over_time(scalws_controller_leader[1h]))
      or absent(sum(max_over_time(scalws_controller_leader[1h]))) - 1) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No controller is the leader, or the leader is not scraped.
      description: Proxies keep their last configuration and new ones stay unready. Run `scalwsctl check`.
  - alert: ScalwsUpdatesPaused
    expr: max(scalws_controller_updates_paused and scalws_controller_leader == 1) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: The controller detected a mass deletion and paused updates.
      description: If the deletion is intended, run `scalwsctl confirm`.
  - alert: ScalwsDeletionUnconfirmed
    expr: max(scalws_controller_deletions_unconfirmed and scalws_controller_leader == 1) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A class or CRD that most routes depend on was deleted.
      description: The routes stay until you restore it or run `scalwsctl confirm`.
  - alert: ScalwsRolloutStalled
    expr: max by (fleet, reason) (scalws_controller_rollout_stalled and ignoring (fleet, reason) scalws_controller_leader == 1) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Fleet {{ $labels.fleet }} does not serve the settings of its ProxyFleet ({{ $labels.reason }}).
      description: Its proxies keep the last good settings. Run `scalwsctl status` for the cause.
  - alert: ScalwsWatchFailing
    expr: max by (kind) (scalws_controller_watches{state=~"waiting|listing"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A controller cannot watch objects of kind {{ $labels.kind }}.
      description: It does not see their changes. Run `scalwsctl check`.
  - alert: ScalwsStatusBehind
    expr: max(scalws_controller_status_queue_depth) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The status and Event write queue has not drained for 30 minutes.
      description: Object status may be stale; traffic is not affected. Run `scalwsctl check`.
  # Four hours. Certificates are valid for 24 h by default and are renewed after 12 h.
  - alert: ScalwsCertificateExpiring
    expr: |-
      min by (namespace, pod, instance) (
        scalws_controller_certificate_expiration_timestamp_seconds > 0 or scalws_agent_certificate_expiration_timestamp_seconds > 0
      ) - time() < 14400
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The certificate of {{ or $labels.pod $labels.instance }} was not renewed.
      description: Pushes stop when it expires. Check that pod's log.
  # Two weeks. The CA is valid for a year by default and is rotated after six months.
  - alert: ScalwsCAExpiring
    expr: min(scalws_controller_ca_expiration_timestamp_seconds > 0) - time() < 1209600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The CA that signs agent certificates was not rotated.
      description: All pushes stop when it expires. Check the leader's log.
  - alert: ScalwsHostCertificateExpiring
    expr: max by (state) (scalws_controller_tls_certificates{state!="valid"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Hosts are served with {{ $labels.state }} certificates.
      description: Renew them. `scalwsctl status` names the Secrets.
  # An hour outlasts the first retries and a brief outage of the CA.
  - alert: ScalwsRenewalFailing
    expr: max(scalws_controller_acme_failing_renewals) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: ACME renewal is failing for {{ $value }} host(s).
      description: Their current certificates are served until they expire. Run `scalwsctl status`.
  # Requires one request per second; below that, a single failure dominates the ratio.
  - alert: ScalwsProxyErrors
    expr: |-
      sum by (fleet) (rate(scalwsd_requests_total{code="5xx"}[5m])) / (sum by (fleet) (rate(scalwsd_requests_total[5m])) >= 1) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Fleet {{ $labels.fleet }} fails {{ $value | humanizePercentage }} of requests with 5xx.
      description: This includes backend errors. The access log names the hosts.
  # Requires 30 requests in five minutes.
  - alert: ScalwsRouteErrors
    expr: |-
      sum by (fleet, route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total{code=~"5.."}[5m]))
      / (sum by (fleet, route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total[5m])) >= 0.1) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.route_kind }} {{ $labels.route_namespace }}/{{ $labels.route_name }} fails {{ $value | humanizePercentage }} of requests with 5xx.'
      description: This includes backend errors. Run `scalwsctl why` on it.
  - alert: ScalwsObjectRefused
    expr: max by (object_kind, object_namespace, object_name) (scalws_controller_object_refused) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.object_kind }} {{ with $labels.object_namespace }}{{ . }}/{{ end }}{{ $labels.object_name }} is refused.'
      description: It is not served. Run `scalwsctl why` on it.
  - alert: ScalwsEndpointsStale
    expr: max by (fleet, pod) (scalwsd_endpoints_stale_seconds) > 60
    labels: {severity: warning}
    annotations:
      summary: Proxy {{ $labels.pod }} of fleet {{ $labels.fleet }} has had no current endpoints for over a minute.
      description: It forwards to cluster IPs, without session affinity. Run `scalwsctl check`.
  # A single burst leaves the window before the alert fires.
  - alert: ScalwsProxyOverloaded
    expr: |-
      sum by (fleet, reason) (
        rate(scalwsd_overload_refusals_total[5m])
        or rate(scalwsd_requests_denied_total{reason=~"basic_busy|regex_budget"}[5m])
        or label_replace(rate(scalwsd_upstream_retries_refused_total[5m]), "reason", "retry_budget", "", "")
      ) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Fleet {{ $labels.fleet }} refuses work ({{ $labels.reason }}).
      description: Look for a stuck backend or a heavy client, or add proxies.
