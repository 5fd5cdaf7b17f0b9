# Recording and alerting rules for Prometheus. Only critical alerts should page.
groups:
- name: scalws
  rules:
  # Requests per second without the health checks of load balancers, and those with a status below 400.
  - record: fleet:scalws_requests:rate2m
    expr: |-
      clamp_min(sum by (fleet) (rate(scalwsd_requests_total[2m])) - sum by (fleet) (rate(scalwsd_local_responses_total{reason="health_check"}[2m])), 0)
  - record: fleet:scalws_successful_requests:rate2m
    expr: |-
      clamp_min(fleet:scalws_requests:rate2m - sum by (fleet) (rate(scalwsd_requests_total{code=~"4xx|5xx"}[2m])), 0)
  # The usual traffic. A median, so that the end of a burst is not an outage.
  - record: fleet:scalws_successful_requests:median30m
    expr: quantile_over_time(0.5, fleet:scalws_successful_requests:rate2m[30m])
  - record: fleet_reason:scalws_local_responses:rate2m
    expr: sum by (fleet, reason) (rate(scalwsd_local_responses_total{reason!~"health_check|redirect|preflight|acme_challenge"}[2m]))
  # The namespaces whose backends serve most of their requests with a status below 400.
  - record: fleet:scalws_served_namespaces:count2m
    expr: |-
      sum by (fleet) (
        sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total{backend!="",code=~"[123].."}[2m]))
        / (sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total[2m])) > 0) > bool 0.5
      )
  # Objective: the proxy itself fails at most 0.1% of requests. A tenant's own objects can cause any other reason code.
  - record: fleet:scalws_failed_requests:ratio_rate5m
    expr: |-
      sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[5m])) / sum by (fleet) (rate(scalwsd_requests_total[5m]))
  - record: fleet:scalws_failed_requests:ratio_rate30m
    expr: |-
      sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[30m])) / sum by (fleet) (rate(scalwsd_requests_total[30m]))
  - record: fleet:scalws_failed_requests:ratio_rate1h
    expr: |-
      sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[1h])) / sum by (fleet) (rate(scalwsd_requests_total[1h]))
  - record: fleet:scalws_failed_requests:ratio_rate6h
    expr: |-
      sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[6h])) / sum by (fleet) (rate(scalwsd_requests_total[6h]))
  # Objective: 99% of changes are live on all ready proxies within one second.
  - record: fleet:scalws_late_changes:ratio_rate5m
    expr: |-
      sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[5m])) / sum by (fleet) (rate(scalws_controller_fleet_changes_total[5m]))
  - record: fleet:scalws_late_changes:ratio_rate30m
    expr: |-
      sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[30m])) / sum by (fleet) (rate(scalws_controller_fleet_changes_total[30m]))
  - record: fleet:scalws_late_changes:ratio_rate1h
    expr: |-
      sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[1h])) / sum by (fleet) (rate(scalws_controller_fleet_changes_total[1h]))
  - record: fleet:scalws_late_changes:ratio_rate6h
    expr: |-
      sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[6h])) / sum by (fleet) (rate(scalws_controller_fleet_changes_total[6h]))

  # A tenant controls the fleet of its Gateway and that fleet's series, so its alerts name the tenant and never page.
  - alert: ScalwsFleetDown
    expr: max by (fleet) (scalws_controller_proxies_serving) == 0 and max by (fleet) (scalws_controller_routes) > 0
    for: 1m
    labels: &critical
      severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{ end }}'
      object_namespace: &gateway-owner '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*" "" $labels.fleet }}{{ end }}'
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsfleetdown
      summary: Fleet {{ $labels.fleet }} has routes and no proxy that serves them.
      description: Its pods are missing, unready or crashing. Run `scalwsctl check`.
  # A flood of bad requests does not lower the successful ones. ALERTS keeps the alert firing once the outage has become the usual traffic.
  # While half of the usual namespaces are served, the fault is that of a team with most of the traffic.
  - alert: ScalwsRequestsFailing
    expr: |-
      fleet:scalws_successful_requests:rate2m < 0.1 * (fleet:scalws_requests:rate2m >= 0.05)
      and on (fleet) (
        fleet:scalws_successful_requests:rate2m < 0.1 * (fleet:scalws_successful_requests:median30m >= 1)
        unless (fleet:scalws_served_namespaces:count2m > 0) >= 0.5 * quantile_over_time(0.5, fleet:scalws_served_namespaces:count2m[30m])
        or ALERTS{alertname="ScalwsRequestsFailing", alertstate="firing"}
      )
    for: 1m
    labels: *critical
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsrequestsfailing
      summary: Almost all requests to fleet {{ $labels.fleet }} get 4xx or 5xx.
      description: >-
        {{ with printf "topk(1, fleet_reason:scalws_local_responses:rate2m{fleet='%s'} > 0)" $labels.fleet | query }}The most frequent reason code is {{ . | first | label "reason" }}.{{ else }}The backends send these responses.{{ end }}
        Run `scalwsctl history`.
  # Requires two namespaces, so that one team's backends cannot cause it.
  - alert: ScalwsBackendsUnreachable
    expr: |-
      count by (fleet, pod) (
        sum by (fleet, pod, route_namespace) (rate(scalwsd_route_requests_total{route_namespace!="_overflow",code=~"502|504"}[2m])) > 0
      ) >= 2
      unless sum by (fleet, pod) (rate(scalwsd_route_requests_total{backend!="",code=~"[123].."}[2m])) > 0
    for: 5m
    labels: *critical
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsbackendsunreachable
      summary: Proxy {{ $labels.pod }} of fleet {{ $labels.fleet }} reaches no backend.
      description: Check the network of its node, and NetworkPolicies.
  - alert: ScalwsTrafficLost
    expr: |-
      fleet:scalws_requests:rate2m < 0.05
      and on (fleet) (fleet:scalws_successful_requests:median30m >= 1 or ALERTS{alertname="ScalwsTrafficLost", alertstate="firing"})
    for: 2m
    labels: *critical
    annotations:
      runbook_url: docs/reference/alerts.md#scalwstrafficlost
      summary: Requests have stopped reaching fleet {{ $labels.fleet }}.
      description: Its proxies are running. Check DNS, the load balancer and TLS handshakes.
  # 14.4 times the budget spends 2% of 30 days in an hour, and 6 times spends 5% in six hours. A few events never fire.
  # A full proxy refuses its heaviest user first, so the refusals of one namespace among several are that team's.
  - alert: ScalwsRequestsBurnFast
    expr: |-
      fleet:scalws_failed_requests:ratio_rate1h > 14.4 * 0.001 and fleet:scalws_failed_requests:ratio_rate5m > 14.4 * 0.001
      and sum by (fleet) (increase(scalwsd_local_responses_total{reason="overloaded"}[1h])) >= 20
      unless (
        count by (fleet) (sum by (fleet, route_namespace) (rate(scalwsd_route_local_responses_total{route_namespace!="_overflow",reason="overloaded"}[5m])) > 0) == 1
        and count by (fleet) (sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total[5m])) > 0) > 1
      )
    for: 2m
    labels: *critical
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsrequestsburnfast
      summary: The proxies of fleet {{ $labels.fleet }} failed over 1.44% of requests in the last hour.
      description: They are short of memory or file descriptors. Add proxies or memory.
  - alert: ScalwsRequestsBurnSlow
    expr: |-
      fleet:scalws_failed_requests:ratio_rate6h > 6 * 0.001 and fleet:scalws_failed_requests:ratio_rate30m > 6 * 0.001
      and sum by (fleet) (increase(scalwsd_local_responses_total{reason="overloaded"}[6h])) >= 20
    for: 15m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsrequestsburnslow
      summary: The proxies of fleet {{ $labels.fleet }} failed over 0.6% of requests in the last six hours.
      description: They are short of memory or file descriptors. Add proxies or memory.
  - alert: ScalwsChangesBurnFast
    expr: |-
      fleet:scalws_late_changes:ratio_rate1h > 14.4 * 0.01 and fleet:scalws_late_changes:ratio_rate5m > 14.4 * 0.01
      and sum by (fleet) (increase(scalws_controller_fleet_changes_total{result="late"}[1h])) >= 20
    for: 2m
    labels: *critical
    annotations:
      runbook_url: docs/reference/alerts.md#scalwschangesburnfast
      summary: Over 14.4% of the changes to fleet {{ $labels.fleet }} in the last hour were not live within a second.
      description: A proxy is stuck, or the leader is short of CPU. Run `scalwsctl agents`.
  - alert: ScalwsChangesBurnSlow
    expr: |-
      fleet:scalws_late_changes:ratio_rate6h > 6 * 0.01 and fleet:scalws_late_changes:ratio_rate30m > 6 * 0.01
      and sum by (fleet) (increase(scalws_controller_fleet_changes_total{result="late"}[6h])) >= 20
    for: 15m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwschangesburnslow
      summary: Over 6% of the changes to fleet {{ $labels.fleet }} in the last six hours were not live within a second.
      description: A proxy is stuck, or the leader is short of CPU. Run `scalwsctl agents`.
  - alert: ScalwsProxyRestarted
    expr: max by (fleet, pod) (changes(scalwsd_process_start_time_seconds[15m])) > 0
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsproxyrestarted
      summary: scalwsd restarted in pod {{ $labels.pod }} of fleet {{ $labels.fleet }}, and closed its connections.
      description: It crashed, hung or ran out of memory. Read the log of that pod.
  - alert: ScalwsBackendUnavailable
    expr: max by (object_kind, object_namespace, object_name) (scalws_controller_object_without_backend) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsbackendunavailable
      summary: '{{ $labels.object_kind }} {{ $labels.object_namespace }}/{{ $labels.object_name }} has a backend without a ready endpoint.'
      description: The Service does not exist, selects no pod, or its pods are not ready. Run `scalwsctl why` on it.
  - alert: ScalwsDrainIncomplete
    expr: max by (fleet) (max_over_time(scalwsd_connections_undrained[10m])) > 0
    labels: {severity: info, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsdrainincomplete
      summary: A terminating proxy of fleet {{ $labels.fleet }} had connections that outlast its drain.
      description: WebSockets and streams are closed at the timeout. Raise `fleet.drain.timeoutSeconds` if clients do not reconnect.
  # Drops the state and controller labels, so that the alert survives a state change or a failover. `for` must exceed
  # two scrape intervals, because Prometheus keeps returning the last sample of a deleted controller pod for that long.
  - alert: ScalwsProxyStuck
    expr: max by (fleet, pod, node) (label_replace(scalws_controller_agent_stuck, "pod", "$1", "agent", "(.+)")) > 0
    for: 1m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsproxystuck
      summary: Proxy {{ $labels.pod }}{{ with $labels.node }} on node {{ . }}{{ end }} of fleet {{ $labels.fleet }} is not current.
      description: It may serve old routes and endpoints. Run `scalwsctl agents`.
  # A ratio, so that a fleet scaled to zero does not fire.
  - alert: ScalwsFleetStuck
    expr: sum by (fleet) (scalws_controller_agents{state=~"current|not_live"}) / sum by (fleet) (scalws_controller_agents) == 0
    for: 2m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsfleetstuck
      summary: No proxy of fleet {{ $labels.fleet }} is applying changes.
      description: They serve their last configuration. Run `scalwsctl agents`.
  - alert: ScalwsNoLeader
    # Each installation has its own namespace. One whose pods are all gone is remembered for an hour.
    expr: >-
      (sum by (namespace) (scalws_controller_leader) or 0 * sum by (namespace) (max_over_time(scalws_controller_leader[1h]))
      or absent(sum(max_over_time(scalws_controller_leader[1h]))) - 1) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsnoleader
      summary: No controller is the leader, or the leader is not scraped.
      description: Proxies keep their last configuration and new ones stay unready. Run `scalwsctl check`.
  - alert: ScalwsUpdatesPaused
    expr: max(scalws_controller_updates_paused and scalws_controller_leader == 1) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsupdatespaused
      summary: The controller detected a mass deletion and paused updates.
      description: If the deletion is intended, run `scalwsctl confirm`.
  - alert: ScalwsDeletionUnconfirmed
    expr: max(scalws_controller_deletions_unconfirmed and scalws_controller_leader == 1) > 0
    for: 2m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsdeletionunconfirmed
      summary: A class or CRD that most routes depend on was deleted.
      description: The routes stay until you restore it or run `scalwsctl confirm`.
  - alert: ScalwsRolloutStalled
    expr: max by (fleet, reason) (scalws_controller_rollout_stalled and ignoring (fleet, reason) scalws_controller_leader == 1) > 0
    for: 1m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsrolloutstalled
      summary: Fleet {{ $labels.fleet }} does not serve the settings of its ProxyFleet ({{ $labels.reason }}).
      description: Its proxies keep the last good settings. Run `scalwsctl status` for the cause.
  - alert: ScalwsBudgetNearlyFull
    expr: max by (fleet, object_namespace) (scalws_controller_budget_used_ratio) >= 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsbudgetnearlyfull
      summary: '{{ with $labels.object_namespace }}Namespace {{ . }} in fleet{{ else }}Fleet{{ end }} {{ $labels.fleet }} is at {{ $value | humanizePercentage }} of its budget.'
      description: Objects beyond it return 503. Run `scalwsctl check`.
  - alert: ScalwsHostTakenOver
    expr: time() - max by (fleet) (scalws_controller_host_takeover_timestamp_seconds) < 3600
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwshosttakenover
      summary: A waiting claim has taken a host of fleet {{ $labels.fleet }} from another namespace.
      description: The host's requests now go to the new namespace. Run `scalwsctl hosts`.
  - alert: ScalwsWatchFailing
    expr: max by (kind) (scalws_controller_watches{state=~"waiting|listing"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwswatchfailing
      summary: A controller cannot watch objects of kind {{ $labels.kind }}.
      description: It does not see their changes. Run `scalwsctl check`.
  - alert: ScalwsStatusBehind
    expr: max(scalws_controller_status_queue_depth) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsstatusbehind
      summary: The status and Event write queue has not drained for 30 minutes.
      description: Object status may be stale; traffic is not affected. Run `scalwsctl check`.
  # Four hours. Certificates are valid for 24 h by default and are renewed after 12 h.
  - alert: ScalwsCertificateExpiring
    expr: |-
      min by (fleet, namespace, pod, instance) (
        scalws_controller_certificate_expiration_timestamp_seconds > 0 or scalws_agent_certificate_expiration_timestamp_seconds > 0
      ) - time() < 14400
    for: 5m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwscertificateexpiring
      summary: The certificate of {{ or $labels.pod $labels.instance }} was not renewed.
      description: Pushes stop when it expires. Check that pod's log.
  # Two weeks. The CA is valid for a year by default and is rotated after six months.
  - alert: ScalwsCAExpiring
    expr: min(scalws_controller_ca_expiration_timestamp_seconds > 0) - time() < 1209600
    for: 5m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwscaexpiring
      summary: The CA that signs agent certificates was not rotated.
      description: All pushes stop when it expires. Check the leader's log.
  - alert: ScalwsHostCertificateExpiring
    expr: max by (object_namespace, state) (scalws_controller_namespace_tls_certificates{state!="valid"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwshostcertificateexpiring
      summary: Namespace {{ $labels.object_namespace }} has {{ $labels.state }} certificates in use.
      description: Renew them. `scalwsctl why` on an Ingress or Gateway names its Secrets.
  # An hour outlasts the first retries and a brief outage of the CA.
  - alert: ScalwsRenewalFailing
    expr: max by (object_namespace) (scalws_controller_namespace_failing_renewals) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsrenewalfailing
      summary: ACME renewal is failing for {{ $value }} host(s) of namespace {{ $labels.object_namespace }}.
      description: Their current certificates are served until they expire. Run `scalwsctl why` on the Ingress or Gateway.
  # Requires one request per second; below that, a single failure dominates the ratio.
  # Omits the namespace with the most errors, which ScalwsRouteErrors covers.
  - alert: ScalwsProxyErrors
    expr: |-
      clamp_min(
        sum by (fleet) (rate(scalwsd_requests_total{code="5xx"}[5m]))
        - (
          max by (fleet) (sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total{route_namespace!="_overflow",code=~"5.."}[5m])))
          or 0 * sum by (fleet) (rate(scalwsd_requests_total[5m]))
        ), 0
      ) / (sum by (fleet) (rate(scalwsd_requests_total[5m])) >= 1) > 0.05
    for: 10m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsproxyerrors
      summary: Fleet {{ $labels.fleet }} fails {{ $value | humanizePercentage }} of requests with 5xx.
      description: This includes backend errors, except those of the namespace with the most. Run `scalwsctl check`.
  # Requires 30 requests in five minutes.
  - alert: ScalwsRouteErrors
    expr: |-
      sum by (fleet, route_kind, route_namespace, route_name) (
        rate(scalwsd_route_requests_total{code=~"5.."}[5m])
        or rate(scalwsd_route_grpc_calls_total{code="2xx",grpc_status=~"UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS"}[5m])
      ) / (sum by (fleet, route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total[5m])) >= 0.1) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsrouteerrors
      summary: '{{ $labels.route_kind }} {{ $labels.route_namespace }}/{{ $labels.route_name }} fails {{ $value | humanizePercentage }} of requests.'
      description: This includes backend and gRPC errors. Run `scalwsctl why` on it.
  - alert: ScalwsObjectRefused
    expr: max by (object_kind, object_namespace, object_name) (scalws_controller_object_refused) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsobjectrefused
      summary: '{{ $labels.object_kind }} {{ with $labels.object_namespace }}{{ . }}/{{ end }}{{ $labels.object_name }} is refused.'
      description: It is not served. Run `scalwsctl why` on it.
  - alert: ScalwsEndpointsStale
    expr: max by (fleet, pod) (scalwsd_endpoints_stale_seconds) > 60
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsendpointsstale
      summary: Proxy {{ $labels.pod }} of fleet {{ $labels.fleet }} has had no current endpoints for over a minute.
      description: It may use cluster IPs, which ends session affinity. Run `scalwsctl check`.
  - alert: ScalwsProxyNearlyFull
    expr: max by (fleet, resource) (scalwsd_budget_used / scalwsd_budget_limit) >= 0.8
    for: 5m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsproxynearlyfull
      summary: A proxy of fleet {{ $labels.fleet }} uses {{ $value | humanizePercentage }} of its traffic budget ({{ $labels.resource }}).
      description: Beyond it, requests are refused and connections closed. Add proxies or memory.
  # A single burst leaves the window before the alert fires. A route's refusals name its namespace if the proxy reports it.
  - alert: ScalwsProxyOverloaded
    expr: |-
      sum by (fleet, reason, route_namespace) (
        rate(scalwsd_overload_refusals_total[5m])
        or rate(scalwsd_route_local_responses_total{reason=~"basic_busy|regex_budget"}[5m]) > 0
        or on (fleet, pod, reason) rate(scalwsd_local_responses_total{reason=~"basic_busy|regex_budget"}[5m])
      ) > 0
    for: 10m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsproxyoverloaded
      summary: Fleet {{ $labels.fleet }} refuses work ({{ $labels.reason }}).
      description: Look for a stuck backend or a heavy client, or add proxies.
  - alert: ScalwsRateLimitStoreUnavailable
    expr: |-
      sum by (fleet) (rate(scalwsd_rate_limit_store_fallbacks_total[5m]))
      / clamp_min(sum by (fleet) (rate(scalwsd_rate_limit_store_checks_total[5m])), 0.001) > 0.05
    for: 5m
    labels: {severity: warning, object_namespace: *gateway-owner}
    annotations:
      runbook_url: docs/reference/alerts.md#scalwsratelimitstoreunavailable
      summary: Fleet {{ $labels.fleet }} counts fleet-wide rate limits per proxy.
      description: Its rate limit store is slow, down or not configured. Read the log of a proxy.
