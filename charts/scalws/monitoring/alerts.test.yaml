# For `promtool test rules`. Each alert is silent at first, fires, and clears.
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
- name: a stuck proxy fires across a failover and a state change; a briefly late one does not
  interval: 1m
  input_series:
  - {series: 'scalws_controller_agent_stuck{pod="controller-1",fleet="a/b",agent="edge-1",node="n1",state="lagging"}', values: 1x1 stale}
  - {series: 'scalws_controller_agent_stuck{pod="controller-2",fleet="a/b",agent="edge-1",node="n1",state="absent"}', values: _x2 1x2 stale}
  - {series: 'scalws_controller_agent_stuck{pod="controller-2",fleet="a/b",agent="edge-2",node="n2",state="lagging"}', values: _x2 1 stale}
  alert_rule_test:
  - {alertname: ScalwsProxyStuck, eval_time: 0m, exp_alerts: []}
  - alertname: ScalwsProxyStuck
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, pod: edge-1, node: n1}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxystuck
        summary: Proxy edge-1 on node n1 of fleet a/b is not current.
        description: It may serve old routes and endpoints. Run `scalwsctl agents`.
  - {alertname: ScalwsProxyStuck, eval_time: 5m, exp_alerts: []}
- name: a proxy that was late at the last scrape of a deleted controller pod is not stuck
  interval: 1s
  input_series:
  # Prometheus marks the series of a removed target as stale after 2.1 scrape intervals of 15 s.
  - {series: 'scalws_controller_agent_stuck{pod="controller-1",fleet="a/b",agent="edge-1",node="n1",state="lagging"}', values: 1 _x31 stale}
  alert_rule_test:
  - {alertname: ScalwsProxyStuck, eval_time: 30s, exp_alerts: []}
- name: a fleet whose proxies are all absent is stuck; an empty one, or one that cannot serve one resource, is not
  interval: 1m
  input_series:
  - {series: 'scalws_controller_agents{fleet="a/b",state="current"}', values: 0x3 1}
  - {series: 'scalws_controller_agents{fleet="a/b",state="absent"}', values: 2x3 1}
  - {series: 'scalws_controller_agents{fleet="a/empty",state="current"}', values: 0x4}
  - {series: 'scalws_controller_agents{fleet="a/c",state="current"}', values: 0x4}
  - {series: 'scalws_controller_agents{fleet="a/c",state="not_live"}', values: 2x4}
  alert_rule_test:
  - {alertname: ScalwsFleetStuck, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsFleetStuck
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsfleetstuck
        summary: No proxy of fleet a/b is applying changes.
        description: They serve their last configuration. Run `scalwsctl agents`.
  - {alertname: ScalwsFleetStuck, eval_time: 4m, exp_alerts: []}
- name: all controllers are followers
  interval: 1m
  input_series:
  - {series: 'scalws_controller_leader{pod="a"}', values: 1 0x5}
  - {series: 'scalws_controller_leader{pod="b"}', values: 0x4 1}
  alert_rule_test:
  - {alertname: ScalwsNoLeader, eval_time: 2m, exp_alerts: []}
  - alertname: ScalwsNoLeader
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsnoleader
        summary: No controller is the leader, or the leader is not scraped.
        description: Proxies keep their last configuration and new ones stay unready. Run `scalwsctl check`.
  - {alertname: ScalwsNoLeader, eval_time: 5m, exp_alerts: []}
- name: one of two installations has no leader
  interval: 1m
  input_series:
  - {series: 'scalws_controller_leader{namespace="a"}', values: 1x5}
  - {series: 'scalws_controller_leader{namespace="b"}', values: 0 0 stale}
  alert_rule_test:
  - alertname: ScalwsNoLeader
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: critical, namespace: b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsnoleader
        summary: No controller is the leader, or the leader is not scraped.
        description: Proxies keep their last configuration and new ones stay unready. Run `scalwsctl check`.
- name: all controllers are gone
  interval: 1m
  input_series:
  - {series: 'scalws_controller_leader', values: 1 stale _x3 1}
  alert_rule_test:
  - {alertname: ScalwsNoLeader, eval_time: 2m, exp_alerts: []}
  - alertname: ScalwsNoLeader
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsnoleader
        summary: No controller is the leader, or the leader is not scraped.
        description: Proxies keep their last configuration and new ones stay unready. Run `scalwsctl check`.
  - {alertname: ScalwsNoLeader, eval_time: 5m, exp_alerts: []}
- name: only a pause on the leader fires
  interval: 1m
  input_series:
  - {series: 'scalws_controller_updates_paused{pod="a"}', values: 1x3 0}
  - {series: 'scalws_controller_leader{pod="a"}', values: 1x4}
  - {series: 'scalws_controller_updates_paused{pod="b"}', values: 1x4}
  - {series: 'scalws_controller_leader{pod="b"}', values: 0x4}
  alert_rule_test:
  - {alertname: ScalwsUpdatesPaused, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsUpdatesPaused
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsupdatespaused
        summary: The controller detected a mass deletion and paused updates.
        description: If the deletion is intended, run `scalwsctl confirm`.
  - {alertname: ScalwsUpdatesPaused, eval_time: 4m, exp_alerts: []}
- name: only an unconfirmed deletion on the leader fires
  interval: 1m
  input_series:
  - {series: 'scalws_controller_deletions_unconfirmed{pod="a"}', values: 1x3 0}
  - {series: 'scalws_controller_leader{pod="a"}', values: 1x4}
  - {series: 'scalws_controller_deletions_unconfirmed{pod="b"}', values: 1x4}
  - {series: 'scalws_controller_leader{pod="b"}', values: 0x4}
  alert_rule_test:
  - {alertname: ScalwsDeletionUnconfirmed, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsDeletionUnconfirmed
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsdeletionunconfirmed
        summary: A class or CRD that most routes depend on was deleted.
        description: The routes stay until you restore it or run `scalwsctl confirm`.
  - {alertname: ScalwsDeletionUnconfirmed, eval_time: 4m, exp_alerts: []}
- name: only a stalled rollout on the leader fires
  interval: 1m
  input_series:
  - {series: 'scalws_controller_rollout_stalled{pod="a",fleet="edge/public",reason="RolledBack"}', values: 1x2 0 0}
  - {series: 'scalws_controller_leader{pod="a"}', values: 1x4}
  - {series: 'scalws_controller_rollout_stalled{pod="b",fleet="edge/public",reason="RolledBack"}', values: 1x4}
  - {series: 'scalws_controller_leader{pod="b"}', values: 0x4}
  alert_rule_test:
  - {alertname: ScalwsRolloutStalled, eval_time: 0m, exp_alerts: []}
  - alertname: ScalwsRolloutStalled
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: edge/public, reason: RolledBack}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrolloutstalled
        summary: Fleet edge/public does not serve the settings of its ProxyFleet (RolledBack).
        description: Its proxies keep the last good settings. Run `scalwsctl status` for the cause.
  - {alertname: ScalwsRolloutStalled, eval_time: 4m, exp_alerts: []}
- name: a nearly full budget fires, for a namespace and for a fleet
  interval: 1m
  input_series:
  - {series: 'scalws_controller_budget_used_ratio{fleet="edge/public",object_namespace="shop"}', values: 0.8x5 stale}
  - {series: 'scalws_controller_budget_used_ratio{fleet="edge/public"}', values: 0.95x5 stale}
  alert_rule_test:
  - {alertname: ScalwsBudgetNearlyFull, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsBudgetNearlyFull
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: edge/public, object_namespace: shop}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsbudgetnearlyfull
        summary: Namespace shop in fleet edge/public is at 80% of its budget.
        description: Objects beyond it return 503. Run `scalwsctl check`.
    - exp_labels: {severity: warning, fleet: edge/public}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsbudgetnearlyfull
        summary: Fleet edge/public is at 95% of its budget.
        description: Objects beyond it return 503. Run `scalwsctl check`.
  - {alertname: ScalwsBudgetNearlyFull, eval_time: 7m, exp_alerts: []}
- name: a takeover fires for an hour
  interval: 1m
  input_series:
  - {series: 'scalws_controller_host_takeover_timestamp_seconds{fleet="edge/public"}', values: _x2 120x70}
  alert_rule_test:
  - {alertname: ScalwsHostTakenOver, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsHostTakenOver
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: edge/public}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwshosttakenover
        summary: A waiting claim has taken a host of fleet edge/public from another namespace.
        description: The host's requests now go to the new namespace. Run `scalwsctl hosts`.
  - {alertname: ScalwsHostTakenOver, eval_time: 63m, exp_alerts: []}
- name: a failing watch fires; a kind that is not installed does not
  interval: 1m
  input_series:
  - {series: 'scalws_controller_watches{kind="Secret",state="waiting"}', values: 1 1 0 1x3 0}
  - {series: 'scalws_controller_watches{kind="Secret",state="listing"}', values: 0 0 1 0x4}
  - {series: 'scalws_controller_watches{kind="Gateway",state="absent"}', values: 1x7}
  alert_rule_test:
  - {alertname: ScalwsWatchFailing, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsWatchFailing
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, kind: Secret}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwswatchfailing
        summary: A controller cannot watch objects of kind Secret.
        description: It does not see their changes. Run `scalwsctl check`.
  - {alertname: ScalwsWatchFailing, eval_time: 7m, exp_alerts: []}
- name: the queue of statuses does not empty
  interval: 1m
  input_series:
  - {series: 'scalws_controller_status_queue_depth', values: 3x31 0}
  alert_rule_test:
  - {alertname: ScalwsStatusBehind, eval_time: 29m, exp_alerts: []}
  - alertname: ScalwsStatusBehind
    eval_time: 30m
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsstatusbehind
        summary: The status and Event write queue has not drained for 30 minutes.
        description: Object status may be stale; traffic is not affected. Run `scalwsctl check`.
  - {alertname: ScalwsStatusBehind, eval_time: 32m, exp_alerts: []}
- name: an agent renews late, and one without a certificate does not fire
  interval: 1m
  input_series:
  - {series: 'scalws_agent_certificate_expiration_timestamp_seconds{pod="edge-1"}', values: 14000x6 86400}
  - {series: 'scalws_agent_certificate_expiration_timestamp_seconds{pod="edge-2"}', values: 0x7}
  - {series: 'scalws_controller_certificate_expiration_timestamp_seconds{pod="a"}', values: 43200x7}
  alert_rule_test:
  - {alertname: ScalwsCertificateExpiring, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsCertificateExpiring
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, pod: edge-1}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwscertificateexpiring
        summary: The certificate of edge-1 was not renewed.
        description: Pushes stop when it expires. Check that pod's log.
  - {alertname: ScalwsCertificateExpiring, eval_time: 7m, exp_alerts: []}
- name: a controller renews late
  interval: 1m
  input_series:
  - {series: 'scalws_controller_certificate_expiration_timestamp_seconds{pod="a"}', values: 14000x6 86400}
  alert_rule_test:
  - {alertname: ScalwsCertificateExpiring, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsCertificateExpiring
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, pod: a}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwscertificateexpiring
        summary: The certificate of a was not renewed.
        description: Pushes stop when it expires. Check that pod's log.
  - {alertname: ScalwsCertificateExpiring, eval_time: 7m, exp_alerts: []}
- name: the CA is rotated late, and a timestamp of 0 is ignored
  interval: 1m
  input_series:
  - {series: 'scalws_controller_ca_expiration_timestamp_seconds{pod="a"}', values: 1200000x6 31536000}
  - {series: 'scalws_controller_ca_expiration_timestamp_seconds{pod="b"}', values: 0x7}
  alert_rule_test:
  - {alertname: ScalwsCAExpiring, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsCAExpiring
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwscaexpiring
        summary: The CA that signs agent certificates was not rotated.
        description: All pushes stop when it expires. Check the leader's log.
  - {alertname: ScalwsCAExpiring, eval_time: 7m, exp_alerts: []}
- name: a tenth of the requests fails, and a fleet with hardly any does not fire
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="5xx"}', values: 0+60x15 900x9}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+540x25}
  - {series: 'scalwsd_requests_total{fleet="a/quiet",code="5xx"}', values: 0+1x25}
  alert_rule_test:
  - {alertname: ScalwsProxyErrors, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyErrors
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyerrors
        summary: Fleet a/b fails 10% of requests with 5xx.
        description: This includes backend errors, except those of the namespace with the most. Run `scalwsctl check`.
  - {alertname: ScalwsProxyErrors, eval_time: 22m, exp_alerts: []}
- name: each namespace that renews a certificate late has its own alert
  interval: 1m
  input_series:
  - {series: 'scalws_controller_namespace_tls_certificates{object_namespace="wiki",state="valid"}', values: 3x7}
  - {series: 'scalws_controller_namespace_tls_certificates{object_namespace="blog",state="expiring"}', values: 1x5 0}
  - {series: 'scalws_controller_namespace_tls_certificates{object_namespace="shop",state="expiring"}', values: 1x5 0}
  alert_rule_test:
  - {alertname: ScalwsHostCertificateExpiring, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsHostCertificateExpiring
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, object_namespace: blog, state: expiring}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwshostcertificateexpiring
        summary: Namespace blog has expiring certificates in use.
        description: Renew them. `scalwsctl why` on an Ingress or Gateway names its Secrets.
    - exp_labels: {severity: warning, object_namespace: shop, state: expiring}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwshostcertificateexpiring
        summary: Namespace shop has expiring certificates in use.
        description: Renew them. `scalwsctl why` on an Ingress or Gateway names its Secrets.
  - {alertname: ScalwsHostCertificateExpiring, eval_time: 6m, exp_alerts: []}
- name: renewals keep failing, also across a failover
  interval: 1m
  input_series:
  - {series: 'scalws_controller_namespace_failing_renewals{pod="a",object_namespace="shop"}', values: 2x30 0x40}
  - {series: 'scalws_controller_namespace_failing_renewals{pod="b",object_namespace="shop"}', values: 0x30 2x30 0x9}
  alert_rule_test:
  - {alertname: ScalwsRenewalFailing, eval_time: 59m, exp_alerts: []}
  - alertname: ScalwsRenewalFailing
    eval_time: 60m
    exp_alerts:
    - exp_labels: {severity: warning, object_namespace: shop}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrenewalfailing
        summary: ACME renewal is failing for 2 host(s) of namespace shop.
        description: Their current certificates are served until they expire. Run `scalwsctl why` on the Ingress or Gateway.
  - {alertname: ScalwsRenewalFailing, eval_time: 62m, exp_alerts: []}
- name: endpoints stay stale, and a failover does not fire
  interval: 1m
  input_series:
  - {series: 'scalwsd_endpoints_stale_seconds{fleet="a/b",pod="edge-1"}', values: 0 30 90 0}
  - {series: 'scalwsd_endpoints_stale_seconds{fleet="a/b",pod="edge-2"}', values: 0 0 5 0}
  alert_rule_test:
  - {alertname: ScalwsEndpointsStale, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsEndpointsStale
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, pod: edge-1}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsendpointsstale
        summary: Proxy edge-1 of fleet a/b has had no current endpoints for over a minute.
        description: It may use cluster IPs, which ends session affinity. Run `scalwsctl check`.
  - {alertname: ScalwsEndpointsStale, eval_time: 3m, exp_alerts: []}
- name: a route with 1% of the traffic is down; a healthy and a nearly idle one do not fire
  interval: 1m
  input_series:
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_kind="Ingress",route_namespace="shop",route_name="small",backend="shop/small",code="503"}', values: 0+12x15 180x9}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_kind="Ingress",route_namespace="shop",route_name="small",backend="shop/small",code="200"}', values: 0x15 12+12x9}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_kind="Ingress",route_namespace="shop",route_name="large",backend="shop/large",code="200"}', values: 0+1200x25}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_kind="Ingress",route_namespace="shop",route_name="large",backend="shop/large",code="500"}', values: 0+12x25}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_kind="Ingress",route_namespace="shop",route_name="idle",code="503"}', values: 0+1x25}
  alert_rule_test:
  - {alertname: ScalwsRouteErrors, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsRouteErrors
    eval_time: 14m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, route_kind: Ingress, route_namespace: shop, route_name: small}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrouteerrors
        summary: Ingress shop/small fails 100% of requests.
        description: This includes backend and gRPC errors. Run `scalwsctl why` on it.
  - {alertname: ScalwsRouteErrors, eval_time: 22m, exp_alerts: []}
- name: an object stays refused across a controller restart; one that is fixed at once does not fire
  interval: 1m
  input_series:
  - {series: 'scalws_controller_object_refused{pod="a",object_kind="Ingress",object_namespace="shop",object_name="web"}', values: 1x2 stale}
  - {series: 'scalws_controller_object_refused{pod="b",object_kind="Ingress",object_namespace="shop",object_name="web"}', values: _x2 1x4 stale}
  - {series: 'scalws_controller_object_refused{pod="b",object_kind="Ingress",object_namespace="shop",object_name="typo"}', values: _x4 1x1 stale}
  alert_rule_test:
  - {alertname: ScalwsObjectRefused, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsObjectRefused
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, object_kind: Ingress, object_namespace: shop, object_name: web}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsobjectrefused
        summary: Ingress shop/web is refused.
        description: It is not served. Run `scalwsctl why` on it.
  - {alertname: ScalwsObjectRefused, eval_time: 8m, exp_alerts: []}
- name: one proxy stays near its budget
  interval: 1m
  input_series:
  - {series: 'scalwsd_budget_used{fleet="a/b",pod="p",resource="memory_bytes"}', values: 80x7 79x3}
  - {series: 'scalwsd_budget_used{fleet="a/b",pod="q",resource="memory_bytes"}', values: 10x11}
  - {series: 'scalwsd_budget_limit{fleet="a/b",pod="p",resource="memory_bytes"}', values: 100x11}
  - {series: 'scalwsd_budget_limit{fleet="a/b",pod="q",resource="memory_bytes"}', values: 100x11}
  alert_rule_test:
  - {alertname: ScalwsProxyNearlyFull, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsProxyNearlyFull
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, resource: memory_bytes}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxynearlyfull
        summary: A proxy of fleet a/b uses 80% of its traffic budget (memory_bytes).
        description: Beyond it, requests are refused and connections closed. Add proxies or memory.
  - {alertname: ScalwsProxyNearlyFull, eval_time: 9m, exp_alerts: []}
- name: a fleet keeps refusing work; a single burst does not fire
  interval: 1m
  input_series:
  - {series: 'scalwsd_overload_refusals_total{fleet="a/b",reason="memory"}', values: 0+60x15 900x9}
  - {series: 'scalwsd_overload_refusals_total{fleet="a/b",reason="idle"}', values: 0 500x24}
  alert_rule_test:
  - {alertname: ScalwsProxyOverloaded, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: memory}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyoverloaded
        summary: Fleet a/b refuses work (memory).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
- name: refusals for basic_busy
  interval: 1m
  input_series:
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="basic_busy"}', values: 0+60x15 900x9}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="basic"}', values: 0+60x24}
  alert_rule_test:
  - {alertname: ScalwsProxyOverloaded, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: basic_busy}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyoverloaded
        summary: Fleet a/b refuses work (basic_busy).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
- name: refusals for regex_budget
  interval: 1m
  input_series:
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="regex_budget"}', values: 0+60x15 900x9}
  alert_rule_test:
  - {alertname: ScalwsProxyOverloaded, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: regex_budget}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyoverloaded
        summary: Fleet a/b refuses work (regex_budget).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
- name: a fleet without proxies pages, unless it has no routes or belongs to a Gateway
  interval: 1m
  input_series:
  - {series: 'scalws_controller_routes{fleet="a/b"}', values: 3x9}
  - {series: 'scalws_controller_proxies_serving{fleet="a/b"}', values: 2 0x3 1x4}
  - {series: 'scalws_controller_routes{fleet="a/empty"}', values: 0x9}
  - {series: 'scalws_controller_proxies_serving{fleet="a/empty"}', values: 2 0x3 1x4}
  - {series: 'scalws_controller_routes{fleet="a/gateway_web_1"}', values: 1x9}
  - {series: 'scalws_controller_proxies_serving{fleet="a/gateway_web_1"}', values: 2 0x3 1x4}
  alert_rule_test:
  - {alertname: ScalwsFleetDown, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsFleetDown
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsfleetdown
        summary: Fleet a/b has routes and no proxy that serves them.
        description: Its pods are missing, unready or crashing. Run `scalwsctl check`.
    - exp_labels: {severity: warning, fleet: a/gateway_web_1, object_namespace: a}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsfleetdown
        summary: Fleet a/gateway_web_1 has routes and no proxy that serves them.
        description: Its pods are missing, unready or crashing. Run `scalwsctl check`.
  - {alertname: ScalwsFleetDown, eval_time: 6m, exp_alerts: []}
- name: requests fail for an hour while health checks pass; a flood of 404s is no outage
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+720x30 21720+120x59 29520+720x20}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="4xx"}', values: 0x30 600+600x59 36000x20}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="health_check"}', values: 0+120x112}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="address"}', values: 0x30 600+600x59 36000x20}
  - {series: 'scalwsd_requests_total{fleet="a/flood",code="2xx"}', values: 0+600x112}
  - {series: 'scalwsd_requests_total{fleet="a/flood",code="4xx"}', values: 0x30 60000+60000x80}
  - {series: 'scalwsd_local_responses_total{fleet="a/flood",reason="health_check"}', values: 0x112}
  alert_rule_test:
  - {alertname: ScalwsRequestsFailing, eval_time: 30m, exp_alerts: []}
  - alertname: ScalwsRequestsFailing
    eval_time: 88m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrequestsfailing
        summary: Almost all requests to fleet a/b get 4xx or 5xx.
        description: The most frequent reason code is address. Run `scalwsctl history`.
  - {alertname: ScalwsRequestsFailing, eval_time: 95m, exp_alerts: []}
  promql_expr_test:
  - {expr: 'round(fleet:scalws_requests:rate2m{fleet="a/b"}, 0.125)', eval_time: 20m, exp_samples: [{labels: '{fleet="a/b"}', value: 10}]}
  - {expr: 'round(fleet:scalws_successful_requests:rate2m{fleet="a/b"}, 0.125)', eval_time: 40m, exp_samples: [{labels: '{fleet="a/b"}', value: 0}]}
  - {expr: 'round(fleet:scalws_successful_requests:median30m{fleet="a/b"}, 0.125)', eval_time: 40m, exp_samples: [{labels: '{fleet="a/b"}', value: 10}]}
  - {expr: 'round(fleet_reason:scalws_local_responses:rate2m{fleet="a/b",reason="address"}, 0.125)', eval_time: 40m, exp_samples: [{labels: '{fleet="a/b",reason="address"}', value: 10}]}
- name: only health checks arrive for an hour; a fleet that was quiet before does not fire
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+720x30 21720+120x59 29520+720x20}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="4xx"}', values: 0x112}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="health_check"}', values: 0+120x112}
  - {series: 'scalwsd_requests_total{fleet="a/quiet",code="2xx"}', values: 0+6x30 180x80}
  - {series: 'scalwsd_requests_total{fleet="a/quiet",code="4xx"}', values: 0x112}
  - {series: 'scalwsd_local_responses_total{fleet="a/quiet",reason="health_check"}', values: 0x112}
  alert_rule_test:
  - {alertname: ScalwsTrafficLost, eval_time: 32m, exp_alerts: []}
  - alertname: ScalwsTrafficLost
    eval_time: 88m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwstrafficlost
        summary: Requests have stopped reaching fleet a/b.
        description: Its proxies are running. Check DNS, the load balancer and TLS handshakes.
  - {alertname: ScalwsTrafficLost, eval_time: 95m, exp_alerts: []}
- name: the proxy fails a quarter of the requests; those without endpoints do not count
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+240x70}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="overloaded"}', values: 0+60x20 1200x49}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="no_endpoints"}', values: 0+120x70}
  alert_rule_test:
  - {alertname: ScalwsRequestsBurnFast, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsRequestsBurnFast
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrequestsburnfast
        summary: The proxies of fleet a/b failed over 1.44% of requests in the last hour.
        description: They are short of memory or file descriptors. Add proxies or memory.
  - {alertname: ScalwsRequestsBurnFast, eval_time: 28m, exp_alerts: []}
  - {alertname: ScalwsRequestsBurnSlow, eval_time: 10m, exp_alerts: []}
  - alertname: ScalwsRequestsBurnSlow
    eval_time: 19m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrequestsburnslow
        summary: The proxies of fleet a/b failed over 0.6% of requests in the last six hours.
        description: They are short of memory or file descriptors. Add proxies or memory.
  - {alertname: ScalwsRequestsBurnSlow, eval_time: 55m, exp_alerts: []}
  promql_expr_test:
  - {expr: 'round(fleet:scalws_failed_requests:ratio_rate5m{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
  - {expr: 'round(fleet:scalws_failed_requests:ratio_rate30m{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
  - {expr: 'round(fleet:scalws_failed_requests:ratio_rate1h{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
  - {expr: 'round(fleet:scalws_failed_requests:ratio_rate6h{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
- name: a quarter of the changes are late; a few late ones in a quiet fleet do not fire
  interval: 1m
  input_series:
  - {series: 'scalws_controller_fleet_changes_total{fleet="a/b",result="on_time"}', values: 0+90x70}
  - {series: 'scalws_controller_fleet_changes_total{fleet="a/b",result="late"}', values: 0+30x20 600x49}
  - {series: 'scalws_controller_fleet_changes_total{fleet="a/quiet",result="on_time"}', values: 0x70}
  - {series: 'scalws_controller_fleet_changes_total{fleet="a/quiet",result="late"}', values: 0+1x10 10x59}
  alert_rule_test:
  - {alertname: ScalwsChangesBurnFast, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsChangesBurnFast
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwschangesburnfast
        summary: Over 14.4% of the changes to fleet a/b in the last hour were not live within a second.
        description: A proxy is stuck, or the leader is short of CPU. Run `scalwsctl agents`.
  - {alertname: ScalwsChangesBurnFast, eval_time: 28m, exp_alerts: []}
  - {alertname: ScalwsChangesBurnSlow, eval_time: 10m, exp_alerts: []}
  - alertname: ScalwsChangesBurnSlow
    eval_time: 19m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwschangesburnslow
        summary: Over 6% of the changes to fleet a/b in the last six hours were not live within a second.
        description: A proxy is stuck, or the leader is short of CPU. Run `scalwsctl agents`.
  - {alertname: ScalwsChangesBurnSlow, eval_time: 55m, exp_alerts: []}
  promql_expr_test:
  - {expr: 'round(fleet:scalws_late_changes:ratio_rate5m{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
  - {expr: 'round(fleet:scalws_late_changes:ratio_rate30m{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
  - {expr: 'round(fleet:scalws_late_changes:ratio_rate1h{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
  - {expr: 'round(fleet:scalws_late_changes:ratio_rate6h{fleet="a/b"}, 0.125)', eval_time: 15m, exp_samples: [{labels: '{fleet="a/b"}', value: 0.25}]}
- name: scalwsd restarts in its pod; a new pod is no restart
  interval: 1m
  input_series:
  - {series: 'scalwsd_process_start_time_seconds{fleet="a/b",pod="p"}', values: 100x2 200x20}
  - {series: 'scalwsd_process_start_time_seconds{fleet="a/b",pod="new"}', values: _x2 150x20}
  alert_rule_test:
  - {alertname: ScalwsProxyRestarted, eval_time: 2m, exp_alerts: []}
  - alertname: ScalwsProxyRestarted
    eval_time: 4m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, pod: p}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyrestarted
        summary: scalwsd restarted in pod p of fleet a/b, and closed its connections.
        description: It crashed, hung or ran out of memory. Read the log of that pod.
  - {alertname: ScalwsProxyRestarted, eval_time: 20m, exp_alerts: []}
- name: a backend has no endpoint
  interval: 1m
  input_series:
  - {series: 'scalws_controller_object_without_backend{object_kind="Ingress",object_namespace="shop",object_name="web"}', values: 1x6 stale}
  alert_rule_test:
  - {alertname: ScalwsBackendUnavailable, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsBackendUnavailable
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, object_kind: Ingress, object_namespace: shop, object_name: web}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsbackendunavailable
        summary: Ingress shop/web has a backend without a ready endpoint.
        description: The Service does not exist, selects no pod, or its pods are not ready. Run `scalwsctl why` on it.
  - {alertname: ScalwsBackendUnavailable, eval_time: 8m, exp_alerts: []}
- name: connections outlast a drain, and the pod is gone at the next scrape
  interval: 1m
  input_series:
  - {series: 'scalwsd_connections_undrained{fleet="a/b",pod="p"}', values: 0 0 7 stale}
  alert_rule_test:
  - {alertname: ScalwsDrainIncomplete, eval_time: 1m, exp_alerts: []}
  - alertname: ScalwsDrainIncomplete
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: info, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsdrainincomplete
        summary: A terminating proxy of fleet a/b had connections that outlast its drain.
        description: WebSockets and streams are closed at the timeout. Raise `fleet.drain.timeoutSeconds` if clients do not reconnect.
  - {alertname: ScalwsDrainIncomplete, eval_time: 14m, exp_alerts: []}
- name: the rate limit store fails for ten minutes; a few late responses do not count
  interval: 1m
  input_series:
  - {series: 'scalwsd_rate_limit_store_checks_total{fleet="a/b",pod="p"}', values: 0+1000x30}
  - {series: 'scalwsd_rate_limit_store_fallbacks_total{fleet="a/b",pod="p"}', values: 0+10x10 1100+1000x9 10100x9}
  alert_rule_test:
  - {alertname: ScalwsRateLimitStoreUnavailable, eval_time: 10m, exp_alerts: []}
  - alertname: ScalwsRateLimitStoreUnavailable
    eval_time: 18m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsratelimitstoreunavailable
        summary: Fleet a/b counts fleet-wide rate limits per proxy.
        description: Its rate limit store is slow, down or not configured. Read the log of a proxy.
  - {alertname: ScalwsRateLimitStoreUnavailable, eval_time: 28m, exp_alerts: []}
- name: a refused Ingress with a tenth of the traffic alerts only its team
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+540x30}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="5xx"}', values: 0+60x30}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="health_check"}', values: 0x30}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="not_live"}', values: 0+60x30}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="200"}', values: 0+540x30}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",code="503"}', values: 0+60x30}
  alert_rule_test:
  - {alertname: ScalwsRequestsBurnFast, eval_time: 25m, exp_alerts: []}
  - {alertname: ScalwsRequestsBurnSlow, eval_time: 25m, exp_alerts: []}
  - {alertname: ScalwsRequestsFailing, eval_time: 25m, exp_alerts: []}
  - {alertname: ScalwsBackendsUnreachable, eval_time: 25m, exp_alerts: []}
  - {alertname: ScalwsProxyErrors, eval_time: 25m, exp_alerts: []}
  - {alertname: ScalwsProxyOverloaded, eval_time: 25m, exp_alerts: []}
  - alertname: ScalwsRouteErrors
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, route_kind: Ingress, route_namespace: blog, route_name: web}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrouteerrors
        summary: Ingress blog/web fails 100% of requests.
        description: This includes backend and gRPC errors. Run `scalwsctl why` on it.
- name: a team with 95% of the traffic loses its backend, and the fleet is not at fault
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+1200x30 36060+60x14}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="5xx"}', values: 0x30 1140+1140x14}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="health_check"}', values: 0x45}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="upstream_connect"}', values: 0x30 1140+1140x14}
  - {series: 'scalwsd_upstream_retries_refused_total{fleet="a/b"}', values: 0x30 900+900x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="200"}', values: 0+1140x30 34200x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="502"}', values: 0x30 1140+1140x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="200"}', values: 0+60x45}
  alert_rule_test:
  - {alertname: ScalwsRequestsBurnFast, eval_time: 44m, exp_alerts: []}
  - {alertname: ScalwsRequestsBurnSlow, eval_time: 44m, exp_alerts: []}
  - {alertname: ScalwsRequestsFailing, eval_time: 44m, exp_alerts: []}
  - {alertname: ScalwsBackendsUnreachable, eval_time: 44m, exp_alerts: []}
  - {alertname: ScalwsProxyErrors, eval_time: 44m, exp_alerts: []}
  - {alertname: ScalwsProxyOverloaded, eval_time: 44m, exp_alerts: []}
  - alertname: ScalwsRouteErrors
    eval_time: 44m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, route_kind: Ingress, route_namespace: shop, route_name: web}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrouteerrors
        summary: Ingress shop/web fails 100% of requests.
        description: This includes backend and gRPC errors. Run `scalwsctl why` on it.
  promql_expr_test:
  - {expr: 'round(fleet:scalws_served_namespaces:count2m{fleet="a/b"})', eval_time: 40m, exp_samples: [{labels: '{fleet="a/b"}', value: 1}]}
- name: the hosts of all teams but one are gone, so their requests count for no namespace
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+1260x30 37860+60x29}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="4xx"}', values: 0x30 1200+1200x29}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="health_check"}', values: 0x60}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="no_host"}', values: 0x30 1200+1200x29}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_namespace="shop",backend="shop/web",code="200"}', values: 0+600x30}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_namespace="blog",backend="blog/web",code="200"}', values: 0+600x30}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_namespace="wiki",backend="wiki/web",code="200"}', values: 0+60x60}
  alert_rule_test:
  - alertname: ScalwsRequestsFailing
    eval_time: 59m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrequestsfailing
        summary: Almost all requests to fleet a/b get 4xx or 5xx.
        description: The most frequent reason code is no_host. Run `scalwsctl history`.
- name: every team loses its backends, although the proxies still redirect
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+1200x30 36000x14}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="3xx"}', values: 0+30x45}
  - {series: 'scalwsd_requests_total{fleet="a/b",code="5xx"}', values: 0x30 1200+1200x14}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="health_check"}', values: 0x45}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="upstream_connect"}', values: 0x30 1200+1200x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="200"}', values: 0+600x30 18000x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="502"}', values: 0x30 600+600x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="200"}', values: 0+600x30 18000x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="502"}', values: 0x30 600+600x14}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="wiki",route_name="web",code="308"}', values: 0+15x45}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="news",route_name="web",code="308"}', values: 0+15x45}
  alert_rule_test:
  - alertname: ScalwsRequestsFailing
    eval_time: 35m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrequestsfailing
        summary: Almost all requests to fleet a/b get 4xx or 5xx.
        description: The most frequent reason code is upstream_connect. Run `scalwsctl history`.
  - alertname: ScalwsProxyErrors
    eval_time: 44m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyerrors
        summary: Fleet a/b fails 48.78% of requests with 5xx.
        description: This includes backend errors, except those of the namespace with the most. Run `scalwsctl check`.
- name: one proxy reaches no backend; one that fails for a single team or still serves a third does not fire
  interval: 1m
  input_series:
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="502"}', values: 0+60x10 600x5}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="504"}', values: 0+60x10 600x5}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="q",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="502"}', values: 0+60x16}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="r",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="502"}', values: 0+60x16}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="r",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="502"}', values: 0+60x16}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="r",route_kind="Ingress",route_namespace="wiki",route_name="web",backend="wiki/web",code="200"}', values: 0+60x16}
  alert_rule_test:
  - {alertname: ScalwsBackendsUnreachable, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsBackendsUnreachable
    eval_time: 8m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b, pod: p}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsbackendsunreachable
        summary: Proxy p of fleet a/b reaches no backend.
        description: Check the network of its node, and NetworkPolicies.
  - {alertname: ScalwsBackendsUnreachable, eval_time: 14m, exp_alerts: []}
- name: gRPC server errors count for their route, and client errors do not
  interval: 1m
  input_series:
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="200"}', values: 0+60x15}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="200"}', values: 0+60x15}
  - {series: 'scalwsd_route_grpc_calls_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="shop",route_name="web",backend="shop/web",code="2xx",grpc_status="INTERNAL"}', values: 0+30x15}
  - {series: 'scalwsd_route_grpc_calls_total{fleet="a/b",pod="p",route_kind="Ingress",route_namespace="blog",route_name="web",backend="blog/web",code="2xx",grpc_status="NOT_FOUND"}', values: 0+30x15}
  alert_rule_test:
  - alertname: ScalwsRouteErrors
    eval_time: 14m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, route_kind: Ingress, route_namespace: shop, route_name: web}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrouteerrors
        summary: Ingress shop/web fails 50% of requests.
        description: This includes backend and gRPC errors. Run `scalwsctl why` on it.
- name: a team whose own requests fill the budget does not page, unless a second team is refused too
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+600x30}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",reason="overloaded"}', values: 0+60x30}
  - {series: 'scalwsd_route_local_responses_total{fleet="a/b",route_namespace="shop",reason="overloaded"}', values: 0+50x30}
  - {series: 'scalwsd_route_local_responses_total{fleet="a/b",route_namespace="blog",reason="overloaded"}', values: 0x20 10+10x9}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_namespace="shop",backend="shop/web",code="503"}', values: 0+50x30}
  - {series: 'scalwsd_route_requests_total{fleet="a/b",route_namespace="blog",backend="blog/web",code="200"}', values: 0+600x30}
  alert_rule_test:
  - {alertname: ScalwsRequestsBurnFast, eval_time: 19m, exp_alerts: []}
  - alertname: ScalwsRequestsBurnFast
    eval_time: 29m
    exp_alerts:
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsrequestsburnfast
        summary: The proxies of fleet a/b failed over 1.44% of requests in the last hour.
        description: They are short of memory or file descriptors. Add proxies or memory.
- name: a team's slow password hashes name its namespace and do not page
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_total{fleet="a/b",code="2xx"}', values: 0+540x15}
  - {series: 'scalwsd_local_responses_total{fleet="a/b",pod="p",reason="basic_busy"}', values: 0+60x15}
  - {series: 'scalwsd_route_local_responses_total{fleet="a/b",pod="p",route_namespace="shop",reason="basic_busy"}', values: 0+60x15}
  alert_rule_test:
  - {alertname: ScalwsRequestsBurnFast, eval_time: 14m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 14m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: basic_busy, route_namespace: shop}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsproxyoverloaded
        summary: Fleet a/b refuses work (basic_busy).
        description: Look for a stuck backend or a heavy client, or add proxies.
- name: the alerts about the proxies of a Gateway name its namespace
  interval: 1m
  input_series:
  - {series: 'scalwsd_endpoints_stale_seconds{fleet="shop/gateway_web_1",pod="p"}', values: 90x2}
  alert_rule_test:
  - alertname: ScalwsEndpointsStale
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: shop/gateway_web_1, pod: p, object_namespace: shop}
      exp_annotations:
        runbook_url: docs/reference/alerts.md#scalwsendpointsstale
        summary: Proxy p of fleet shop/gateway_web_1 has had no current endpoints for over a minute.
        description: It may use cluster IPs, which ends session affinity. Run `scalwsctl check`.
