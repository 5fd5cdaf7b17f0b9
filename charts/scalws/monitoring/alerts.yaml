# Alerting rules for Prometheus. What to do about each: docs/guides/monitoring.md.
groups:
- name: scalws
  rules:
  # Without the state and the controller among its labels, so that the alert stays the same one when they change.
  - alert: ScalwsProxyStuck
    expr: max by (fleet, pod, node) (label_replace(scalws_controller_agent_stuck, "pod", "$1", "agent", "(.+)")) > 0
    for: 30s
    labels: {severity: warning}
    annotations:
      summary: Proxy {{ $labels.pod }}{{ with $labels.node }} on node {{ . }}{{ end }} of fleet {{ $labels.fleet }} is not current.
      description: It may serve old routes and endpoints. `scalwsctl agents` says why.
  # A share, so that a fleet that is scaled to nothing is left alone.
  - alert: ScalwsFleetStuck
    expr: sum by (fleet) (scalws_controller_agents{state=~"current|not_live"}) / sum by (fleet) (scalws_controller_agents) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No proxy of fleet {{ $labels.fleet }} takes changes.
      description: They serve what they had. `scalwsctl agents` says why.
  - alert: ScalwsPushSlow
    expr: histogram_quantile(0.99, sum by (fleet, lane, le) (rate(scalws_controller_push_lag_seconds_bucket[5m]))) > 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Changes of {{ $labels.lane }} take over a second to be live in fleet {{ $labels.fleet }}.
      description: The dashboard shows in which stage.
  - alert: ScalwsNoLeader
    expr: (sum(scalws_controller_leader) or vector(0)) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No controller leads, or the leader is not scraped.
      description: Proxies serve what they had, and new ones wait. Run `scalwsctl check`.
  - alert: ScalwsUpdatesPaused
    expr: max(scalws_controller_updates_paused and scalws_controller_leader == 1) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: So many objects vanished at once that the controller holds changes back.
      description: If that was meant, run `scalwsctl confirm`.
  - alert: ScalwsWatchFailing
    expr: max by (kind) (scalws_controller_watches{state=~"waiting|listing"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A controller cannot follow the objects of kind {{ $labels.kind }}.
      description: It does not see their changes. Run `scalwsctl check`.
  - alert: ScalwsStatusBehind
    expr: max(scalws_controller_status_queue_depth) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Statuses and Events have been waiting to be written for half an hour.
      description: What kubectl shows may be old; serving is not affected. Run `scalwsctl check`.
  # Four hours. They last 24 by default, and are renewed at half of that.
  - alert: ScalwsCertificateExpiring
    expr: |-
      min by (namespace, pod, instance) (
        scalws_controller_certificate_expiration_timestamp_seconds > 0 or scalws_agent_certificate_expiration_timestamp_seconds > 0
      ) - time() < 14400
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The certificate of {{ or $labels.pod $labels.instance }} was not renewed.
      description: When it ends, so do pushes. The log of that pod says why.
  # Two weeks. It lasts a year by default, and is replaced at half of that.
  - alert: ScalwsCAExpiring
    expr: min(scalws_controller_ca_expiration_timestamp_seconds > 0) - time() < 1209600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The authority that signs proxies was not replaced.
      description: When it ends, so do all pushes. The log of the leader says why.
  - alert: ScalwsHostCertificateExpiring
    expr: max by (state) (scalws_controller_tls_certificates{state!="valid"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Hosts are served with {{ $labels.state }} certificates.
      description: Renew them. `scalwsctl status` names the Secrets.
  # From one request a second on: below that a single failure is a large share.
  - alert: ScalwsProxyErrors
    expr: |-
      sum by (fleet) (rate(scalwsd_requests_total{code="5xx"}[5m])) / (sum by (fleet) (rate(scalwsd_requests_total[5m])) >= 1) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Fleet {{ $labels.fleet }} answers {{ $value | humanizePercentage }} of requests with 5xx.
      description: Errors of backends count too. The access log names the hosts.
