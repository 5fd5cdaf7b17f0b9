# For `promtool test rules`. Each alert is silent at first, fires, and clears.
rule_files: [alerts.yaml]
evaluation_interval: 1m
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
        summary: Proxy edge-1 on node n1 of fleet a/b is not current.
        description: It may serve old routes and endpoints. Run `scalwsctl agents`.
  - {alertname: ScalwsProxyStuck, eval_time: 5m, exp_alerts: []}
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
    - exp_labels: {severity: critical, fleet: a/b}
      exp_annotations:
        summary: No proxy of fleet a/b is applying changes.
        description: They serve their last configuration. Run `scalwsctl agents`.
  - {alertname: ScalwsFleetStuck, eval_time: 4m, exp_alerts: []}
- name: one push in ten is slow, and then none
  interval: 1m
  input_series:
  - {series: 'scalws_controller_push_lag_seconds_bucket{fleet="a/b",lane="members",le="0.5"}', values: 0+90x15 1450+100x9}
  - {series: 'scalws_controller_push_lag_seconds_bucket{fleet="a/b",lane="members",le="4"}', values: 0+100x25}
  - {series: 'scalws_controller_push_lag_seconds_bucket{fleet="a/b",lane="members",le="+Inf"}', values: 0+100x25}
  alert_rule_test:
  - {alertname: ScalwsPushSlow, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsPushSlow
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, lane: members}
      exp_annotations:
        summary: Changes of members take over a second to become live in fleet a/b.
        description: The dashboard shows the slow stage.
  - {alertname: ScalwsPushSlow, eval_time: 22m, exp_alerts: []}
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
    - exp_labels: {severity: critical}
      exp_annotations:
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
    - exp_labels: {severity: critical, fleet: edge/public, reason: RolledBack}
      exp_annotations:
        summary: Fleet edge/public does not serve the settings of its ProxyFleet (RolledBack).
        description: Its proxies keep the last good settings. Run `scalwsctl status` for the cause.
  - {alertname: ScalwsRolloutStalled, eval_time: 4m, exp_alerts: []}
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
        summary: Fleet a/b fails 10% of requests with 5xx.
        description: This includes backend errors. The access log names the hosts.
  - {alertname: ScalwsProxyErrors, eval_time: 22m, exp_alerts: []}
- name: the certificate of a host is renewed late
  interval: 1m
  input_series:
  - {series: 'scalws_controller_tls_certificates{state="valid"}', values: 3x7}
  - {series: 'scalws_controller_tls_certificates{state="expiring"}', values: 1x5 0}
  alert_rule_test:
  - {alertname: ScalwsHostCertificateExpiring, eval_time: 4m, exp_alerts: []}
  - alertname: ScalwsHostCertificateExpiring
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, state: expiring}
      exp_annotations:
        summary: Hosts are served with expiring certificates.
        description: Renew them. `scalwsctl status` names the Secrets.
  - {alertname: ScalwsHostCertificateExpiring, eval_time: 6m, exp_alerts: []}
- name: renewals keep failing, also across a failover
  interval: 1m
  input_series:
  - {series: 'scalws_controller_acme_failing_renewals{pod="a"}', values: 2x30 0x40}
  - {series: 'scalws_controller_acme_failing_renewals{pod="b"}', values: 0x30 2x30 0x9}
  alert_rule_test:
  - {alertname: ScalwsRenewalFailing, eval_time: 59m, exp_alerts: []}
  - alertname: ScalwsRenewalFailing
    eval_time: 60m
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: ACME renewal is failing for 2 host(s).
        description: Their current certificates are served until they expire. Run `scalwsctl status`.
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
        summary: Proxy edge-1 of fleet a/b has had no current endpoints for over a minute.
        description: It forwards to cluster IPs, without session affinity. Run `scalwsctl check`.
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
        summary: Ingress shop/small fails 100% of requests with 5xx.
        description: This includes backend errors. Run `scalwsctl why` on it.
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
        summary: Ingress shop/web is refused.
        description: It is not served. Run `scalwsctl why` on it.
  - {alertname: ScalwsObjectRefused, eval_time: 8m, exp_alerts: []}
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
        summary: Fleet a/b refuses work (memory).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
- name: refusals for basic_busy
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_denied_total{fleet="a/b",reason="basic_busy"}', values: 0+60x15 900x9}
  - {series: 'scalwsd_requests_denied_total{fleet="a/b",reason="basic"}', values: 0+60x24}
  alert_rule_test:
  - {alertname: ScalwsProxyOverloaded, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: basic_busy}
      exp_annotations:
        summary: Fleet a/b refuses work (basic_busy).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
- name: refusals for regex_budget
  interval: 1m
  input_series:
  - {series: 'scalwsd_requests_denied_total{fleet="a/b",reason="regex_budget"}', values: 0+60x15 900x9}
  alert_rule_test:
  - {alertname: ScalwsProxyOverloaded, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: regex_budget}
      exp_annotations:
        summary: Fleet a/b refuses work (regex_budget).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
- name: refusals for retry_budget
  interval: 1m
  input_series:
  - {series: 'scalwsd_upstream_retries_refused_total{fleet="a/b"}', values: 0+60x15 900x9}
  alert_rule_test:
  - {alertname: ScalwsProxyOverloaded, eval_time: 9m, exp_alerts: []}
  - alertname: ScalwsProxyOverloaded
    eval_time: 12m
    exp_alerts:
    - exp_labels: {severity: warning, fleet: a/b, reason: retry_budget}
      exp_annotations:
        summary: Fleet a/b refuses work (retry_budget).
        description: Look for a stuck backend or a heavy client, or add proxies.
  - {alertname: ScalwsProxyOverloaded, eval_time: 22m, exp_alerts: []}
