---
# Source: scalws/templates/acme.yaml
# Kept at uninstall: ordering every certificate again could exceed the CA's rate limits.
apiVersion: v1
kind: Namespace
metadata:
  name: "certificates"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
  annotations: {helm.sh/resource-policy: keep}
---
# Source: scalws/templates/network.yaml
# Controllers accept agents, which authenticate themselves, probes and scrapes. Egress is unrestricted because a NetworkPolicy
# cannot select the API server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: enrollment}, {port: push}]
    from:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: scalws
  - ports: [{port: metrics}]
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: prometheus
    # Followers probe the leader.
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: scalws
          app.kubernetes.io/instance: scalws
          app.kubernetes.io/component: controller
  - ports: [{port: tenants}]
  - ports: [{port: webhook}]
---
# Source: scalws/templates/network.yaml
# Proxies accept requests, probes and scrapes. Egress is unrestricted because backends can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 8080}, {port: 8443}, {port: 18080}, {port: 9443}, {port: 853}, {port: 53}, {port: 53, protocol: UDP}]
    from:
    - ipBlock:
        cidr: 192.0.2.0/24
  - ports: [{port: metrics}, {port: 9447}]
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: prometheus
---
# Source: scalws/templates/controller.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  minAvailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
---
# Source: scalws/templates/fleet.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  maxUnavailable: 25%
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
---
# Source: scalws/templates/rbac.yaml
# Proxies have no API permissions. The audience of their token is the controller, so the API server rejects it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
automountServiceAccountToken: false
---
# Source: scalws/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
---
# Source: scalws/templates/acme.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: scalws-acme-ca
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
data:
  ca.crt: "-----BEGIN CERTIFICATE-----\nZXhhbXBsZQ==\n-----END CERTIFICATE-----\n"
---
# Source: scalws/templates/dashboard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: scalws-dashboard
  namespace: monitoring
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    grafana_dashboard: "1"
data:
  scalws.json: "{\"annotations\":{\"list\":[{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"enable\":true,\"expr\":\"max by (kind) (scalws_controller_last_change_timestamp_seconds and ignoring (kind) scalws_controller_leader == 1) * 1000\",\"iconColor\":\"purple\",\"name\":\"Changes\",\"textFormat\":\"Run scalwsctl history for details.\",\"titleFormat\":\"{{kind}} changed\",\"useValueForTime\":true}]},\"description\":\"Push lag by fleet and stage, agents, rejections, churn, resources and requests.\",\"editable\":true,\"graphTooltip\":1,\"panels\":[{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":0},\"id\":1,\"panels\":[],\"title\":\"Propagation\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Age of the oldest change that a proxy has yet to acknowledge.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"thresholds\"},\"mappings\":[{\"options\":{\"match\":\"null+nan\",\"result\":{\"color\":\"text\",\"text\":\"no data\"}},\"type\":\"special\"}],\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"green\",\"value\":null},{\"color\":\"orange\",\"value\":1},{\"color\":\"red\",\"value\":10}]},\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":4,\"w\":4,\"x\":0,\"y\":1},\"id\":2,\"targets\":[{\"expr\":\"max(scalws_controller_oldest_unacknowledged_seconds{fleet=~\\\"$fleet\\\"})\",\"instant\":true,\"legendFormat\":\"age\",\"range\":false,\"refId\":\"A\"}],\"title\":\"Oldest unacknowledged\",\"type\":\"stat\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From the controller seeing a change to a proxy acknowledging it, over the time shown.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"thresholds\"},\"mappings\":[{\"options\":{\"match\":\"null+nan\",\"result\":{\"color\":\"text\",\"text\":\"no data\"}},\"type\":\"special\"}],\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"green\",\"value\":null},{\"color\":\"orange\",\"value\":1},{\"color\":\"red\",\"value\":10}]},\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":4,\"w\":4,\"x\":4,\"y\":1},\"id\":3,\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (le) (rate(scalws_controller_push_lag_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__range])))\",\"instant\":true,\"legendFormat\":\"p99\",\"range\":false,\"refId\":\"A\"}],\"title\":\"Push lag, p99\",\"type\":\"stat\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Proxies that serve everything published up to a second ago.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"thresholds\"},\"mappings\":[{\"options\":{\"match\":\"null+nan\",\"result\":{\"color\":\"text\",\"text\":\"no data\"}},\"type\":\"special\"}],\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"red\",\"value\":null},{\"color\":\"green\",\"value\":1}]},\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":4,\"w\":4,\"x\":8,\"y\":1},\"id\":4,\"targets\":[{\"expr\":\"sum(scalws_controller_agents{fleet=~\\\"$fleet\\\", state=\\\"current\\\"})\",\"instant\":true,\"legendFormat\":\"current\",\"range\":false,\"refId\":\"A\"}],\"title\":\"Proxies current\",\"type\":\"stat\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The table below names them.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"thresholds\"},\"mappings\":[{\"options\":{\"match\":\"null+nan\",\"result\":{\"color\":\"text\",\"text\":\"no data\"}},\"type\":\"special\"}],\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"green\",\"value\":null},{\"color\":\"red\",\"value\":1}]},\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":4,\"w\":4,\"x\":12,\"y\":1},\"id\":5,\"targets\":[{\"expr\":\"sum(scalws_controller_agents{fleet=~\\\"$fleet\\\", state!=\\\"current\\\"})\",\"instant\":true,\"legendFormat\":\"not current\",\"range\":false,\"refId\":\"A\"}],\"title\":\"Proxies not current\",\"type\":\"stat\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Should be 1. Without a leader, nothing is pushed and proxy state is unknown.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"thresholds\"},\"mappings\":[{\"options\":{\"match\":\"null+nan\",\"result\":{\"color\":\"text\",\"text\":\"no data\"}},\"type\":\"special\"}],\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"red\",\"value\":null},{\"color\":\"green\",\"value\":1},{\"color\":\"orange\",\"value\":2}]},\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":4,\"w\":4,\"x\":16,\"y\":1},\"id\":6,\"targets\":[{\"expr\":\"sum(scalws_controller_leader)\",\"instant\":true,\"legendFormat\":\"leaders\",\"range\":false,\"refId\":\"A\"}],\"title\":\"Leaders\",\"type\":\"stat\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"1 while a mass deletion awaits verification or scalwsctl confirm.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"thresholds\"},\"mappings\":[{\"options\":{\"match\":\"null+nan\",\"result\":{\"color\":\"text\",\"text\":\"no data\"}},\"type\":\"special\"}],\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"green\",\"value\":null},{\"color\":\"red\",\"value\":1}]},\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":4,\"w\":4,\"x\":20,\"y\":1},\"id\":7,\"targets\":[{\"expr\":\"max(scalws_controller_updates_paused and scalws_controller_leader == 1)\",\"instant\":true,\"legendFormat\":\"paused\",\"range\":false,\"refId\":\"A\"}],\"title\":\"Updates paused\",\"type\":\"stat\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From observing a change to its ACK. Gaps mean no changes.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":0,\"y\":5},\"id\":8,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (fleet, lane, le) (rate(scalws_controller_push_lag_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"p99 {{fleet}} {{lane}}\",\"refId\":\"A\"},{\"expr\":\"histogram_quantile(0.5, sum by (fleet, lane, le) (rate(scalws_controller_push_lag_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"p50 {{fleet}} {{lane}}\",\"refId\":\"B\"}],\"title\":\"Push lag by fleet\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Covers pending changes, which the histograms do not include.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":6,\"y\":5},\"id\":9,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (fleet, lane) (scalws_controller_oldest_unacknowledged_seconds{fleet=~\\\"$fleet\\\"})\",\"legendFormat\":\"{{fleet}} {{lane}}\",\"refId\":\"A\"}],\"title\":\"Oldest unacknowledged by fleet\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Time spent in each stage. Quantiles do not add up.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":12,\"y\":5},\"id\":10,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (lane, stage, le) (rate(scalws_controller_push_stage_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{lane}} {{stage}}\",\"refId\":\"A\"}],\"title\":\"Stages, p99\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The fraction over the last hour. The objective is 99%, and ScalwsChangesBurnFast fires below 85.6%.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"axisSoftMin\":0.98,\"thresholdsStyle\":{\"mode\":\"line\"}},\"max\":1,\"thresholds\":{\"mode\":\"absolute\",\"steps\":[{\"color\":\"red\",\"value\":null},{\"color\":\"green\",\"value\":0.99}]},\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":18,\"y\":5},\"id\":38,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (fleet) (rate(scalws_controller_fleet_changes_total{fleet=~\\\"$fleet\\\", result=\\\"on_time\\\"}[1h])) / sum by (fleet) (rate(scalws_controller_fleet_changes_total{fleet=~\\\"$fleet\\\"}[1h]))\",\"legendFormat\":\"{{fleet}}\",\"refId\":\"A\"}],\"title\":\"Changes live within a second\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":13},\"id\":11,\"panels\":[],\"title\":\"Agents\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Up to 20 per fleet; empty if all are current. Run scalwsctl agents for details.\",\"fieldConfig\":{\"defaults\":{\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":10,\"x\":0,\"y\":14},\"id\":12,\"targets\":[{\"expr\":\"max by (fleet, agent, node, state) (scalws_controller_agent_stuck{fleet=~\\\"$fleet\\\"})\",\"format\":\"table\",\"instant\":true,\"range\":false,\"refId\":\"A\"}],\"title\":\"Stuck proxies\",\"transformations\":[{\"id\":\"organize\",\"options\":{\"excludeByName\":{\"Time\":true,\"Value\":true},\"renameByName\":{\"agent\":\"pod\"}}}],\"type\":\"table\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"As reported by the leader.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":40,\"stacking\":{\"group\":\"A\",\"mode\":\"normal\"}},\"min\":0,\"unit\":\"short\"},\"overrides\":[{\"matcher\":{\"id\":\"byName\",\"options\":\"current\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"green\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"lagging\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"yellow\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"not_live\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"orange\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"refused\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"red\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"absent\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"dark-red\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"outdated\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"purple\",\"mode\":\"fixed\"}}]}]},\"gridPos\":{\"h\":8,\"w\":7,\"x\":10,\"y\":14},\"id\":13,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (state) (scalws_controller_agents{fleet=~\\\"$fleet\\\"})\",\"legendFormat\":\"{{state}}\",\"refId\":\"A\"}],\"title\":\"Agents by state\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Agent connects, disconnects and attempts deferred by the admission limit.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"ops\"},\"overrides\":[{\"matcher\":{\"id\":\"byValue\",\"options\":{\"op\":\"gte\",\"reducer\":\"allIsZero\",\"value\":0}},\"properties\":[{\"id\":\"custom.hideFrom\",\"value\":{\"legend\":true,\"tooltip\":true,\"viz\":false}}]}]},\"gridPos\":{\"h\":8,\"w\":7,\"x\":17,\"y\":14},\"id\":14,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum(rate(scalws_controller_connects_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"connected\",\"refId\":\"A\"},{\"expr\":\"sum by (reason) (rate(scalws_controller_disconnects_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"disconnected: {{reason}}\",\"refId\":\"B\"},{\"expr\":\"sum(rate(scalws_controller_admission_rejections_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"not admitted\",\"refId\":\"C\"}],\"title\":\"Connections\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":22},\"id\":15,\"panels\":[],\"title\":\"Rejections\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Configuration problems by reason, in all fleets. scalwsctl status names the objects.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":23},\"id\":16,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (reason) (scalws_controller_findings)\",\"legendFormat\":\"{{reason}}\",\"refId\":\"A\"}],\"title\":\"Findings about objects\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Rejected pushes, and resyncs in which controller and agent compared digests.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"ops\"},\"overrides\":[{\"matcher\":{\"id\":\"byValue\",\"options\":{\"op\":\"gte\",\"reducer\":\"allIsZero\",\"value\":0}},\"properties\":[{\"id\":\"custom.hideFrom\",\"value\":{\"legend\":true,\"tooltip\":true,\"viz\":false}}]}]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":23},\"id\":17,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (code) (rate(scalws_controller_rejections_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"rejected: {{code}}\",\"refId\":\"A\"},{\"expr\":\"sum by (lane) (rate(scalws_controller_resyncs_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"resync: {{lane}}\",\"refId\":\"B\"}],\"title\":\"Rejections and resyncs\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Resources loaded but not served; the maximum over all proxies.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":23},\"id\":18,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (fleet) (scalwsd_resources_not_live{fleet=~\\\"$fleet\\\"})\",\"legendFormat\":\"{{fleet}}\",\"refId\":\"A\"}],\"title\":\"Resources not live\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":31},\"id\":19,\"panels\":[],\"title\":\"Churn\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Changes of objects in all fleets, and pushes to agents. Full pushes are for new agents.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"ops\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":32},\"id\":20,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max(rate(scalws_controller_changes_total[$__rate_interval]))\",\"legendFormat\":\"changes\",\"refId\":\"A\"},{\"expr\":\"sum by (lane, mode) (rate(scalws_controller_pushes_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"{{lane}} {{mode}}\",\"refId\":\"B\"}],\"title\":\"Changes and pushes\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Should scale with the size of the change, not of the cluster.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"bytes\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":32},\"id\":21,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (lane, le) (rate(scalws_controller_push_size_bytes_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{lane}}\",\"refId\":\"A\"}],\"title\":\"Size of a push, p99\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Resources or member sets.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":32},\"id\":22,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (lane, le) (rate(scalws_controller_push_items_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{lane}}\",\"refId\":\"A\"}],\"title\":\"Items in a push, p99\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Queued work in the controllers.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":40},\"id\":23,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (queue) (scalws_controller_queue_depth)\",\"legendFormat\":\"{{queue}}\",\"refId\":\"A\"},{\"expr\":\"max(scalws_controller_status_queue_depth)\",\"legendFormat\":\"status writes\",\"refId\":\"B\"}],\"title\":\"Queues\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Time until a status or Event is written. Pushes never wait for it.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":40},\"id\":24,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (le) (rate(scalws_controller_status_lag_seconds_bucket[$__rate_interval])))\",\"legendFormat\":\"p99\",\"refId\":\"A\"}],\"title\":\"Status lag, p99\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Writes to the API server.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"ops\"},\"overrides\":[{\"matcher\":{\"id\":\"byValue\",\"options\":{\"op\":\"gte\",\"reducer\":\"allIsZero\",\"value\":0}},\"properties\":[{\"id\":\"custom.hideFrom\",\"value\":{\"legend\":true,\"tooltip\":true,\"viz\":false}}]}]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":40},\"id\":25,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (kind, result) (rate(scalws_controller_status_writes_total[$__rate_interval]))\",\"legendFormat\":\"{{kind}} {{result}}\",\"refId\":\"A\"}],\"title\":\"Status writes\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":48},\"id\":26,\"panels\":[],\"title\":\"Resources\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"100% is one core.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":0,\"y\":49},\"id\":27,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"rate(process_cpu_seconds_total[$__rate_interval]) and on (job, instance) scalws_controller_leader\",\"legendFormat\":\"{{instance}}\",\"refId\":\"A\"}],\"title\":\"Controller CPU\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Resident memory, which grows with the number of objects.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"bytes\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":6,\"y\":49},\"id\":28,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"process_resident_memory_bytes and on (job, instance) scalws_controller_leader\",\"legendFormat\":\"{{instance}}\",\"refId\":\"A\"}],\"title\":\"Controller memory\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Objects of the cluster; resources and member sets of the chosen fleets.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":12,\"y\":49},\"id\":29,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (kind) (scalws_controller_objects)\",\"legendFormat\":\"{{kind}}\",\"refId\":\"A\"},{\"expr\":\"sum(max by (fleet) (scalws_controller_resources{fleet=~\\\"$fleet\\\"}))\",\"legendFormat\":\"resources\",\"refId\":\"B\"},{\"expr\":\"sum(max by (fleet) (scalws_controller_member_sets{fleet=~\\\"$fleet\\\"}))\",\"legendFormat\":\"member sets\",\"refId\":\"C\"}],\"title\":\"Objects and resources\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The next controller and agent certificates to expire. Each is renewed at half its lifetime.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":6,\"x\":18,\"y\":49},\"id\":30,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"min(scalws_controller_certificate_expiration_timestamp_seconds > 0) - time()\",\"legendFormat\":\"controllers\",\"refId\":\"A\"},{\"expr\":\"min(scalws_agent_certificate_expiration_timestamp_seconds{fleet=~\\\"$fleet\\\"} > 0) - time()\",\"legendFormat\":\"agents\",\"refId\":\"B\"}],\"title\":\"Certificates: time left\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":57},\"id\":31,\"panels\":[],\"title\":\"Proxies\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"By status code class.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":40,\"stacking\":{\"group\":\"A\",\"mode\":\"normal\"}},\"min\":0,\"unit\":\"reqps\"},\"overrides\":[{\"matcher\":{\"id\":\"byName\",\"options\":\"2xx\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"green\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"3xx\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"blue\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"4xx\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"yellow\",\"mode\":\"fixed\"}}]},{\"matcher\":{\"id\":\"byName\",\"options\":\"5xx\"},\"properties\":[{\"id\":\"color\",\"value\":{\"fixedColor\":\"red\",\"mode\":\"fixed\"}}]}]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":58},\"id\":32,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (code) (rate(scalwsd_requests_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"{{code}}\",\"refId\":\"A\"}],\"title\":\"Requests\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The fraction of 5xx responses, including those from backends.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":58},\"id\":33,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (fleet) (rate(scalwsd_requests_total{fleet=~\\\"$fleet\\\", code=\\\"5xx\\\"}[$__rate_interval])) / sum by (fleet) (rate(scalwsd_requests_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"{{fleet}}\",\"refId\":\"A\"}],\"title\":\"Errors\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From the request headers to the end of the response.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":58},\"id\":34,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (le) (rate(scalwsd_request_duration_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"p99\",\"refId\":\"A\"},{\"expr\":\"histogram_quantile(0.5, sum by (le) (rate(scalwsd_request_duration_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"p50\",\"refId\":\"B\"}],\"title\":\"Latency\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Open client connections and active requests.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":66},\"id\":35,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum(scalwsd_connections_active{fleet=~\\\"$fleet\\\"})\",\"legendFormat\":\"connections\",\"refId\":\"A\"},{\"expr\":\"sum(scalwsd_requests_active{fleet=~\\\"$fleet\\\"})\",\"legendFormat\":\"requests\",\"refId\":\"B\"}],\"title\":\"In flight\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Upstream and client-side failures.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"ops\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":66},\"id\":36,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum(rate(scalwsd_upstream_connect_errors_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"backend unreachable\",\"refId\":\"A\"},{\"expr\":\"sum(rate(scalwsd_upstream_responses_aborted_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"response aborted\",\"refId\":\"B\"},{\"expr\":\"sum(rate(scalwsd_handshakes_failed_total{fleet=~\\\"$fleet\\\"}[$__rate_interval]))\",\"legendFormat\":\"TLS handshake\",\"refId\":\"C\"}],\"title\":\"Failures\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The share of its budget that the fullest proxy uses. Beyond 100 %, it refuses work.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":66},\"id\":37,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (resource) (scalwsd_budget_used{fleet=~\\\"$fleet\\\"} / scalwsd_budget_limit{fleet=~\\\"$fleet\\\"})\",\"legendFormat\":\"{{resource}}\",\"refId\":\"A\"}],\"title\":\"Traffic budget\",\"type\":\"timeseries\"}],\"refresh\":\"30s\",\"schemaVersion\":39,\"tags\":[\"scalws\",\"ingress\"],\"templating\":{\"list\":[{\"label\":\"Data source\",\"name\":\"datasource\",\"query\":\"prometheus\",\"type\":\"datasource\"},{\"allValue\":\".*\",\"current\":{\"text\":\"All\",\"value\":\"$__all\"},\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"includeAll\":true,\"label\":\"Fleet\",\"multi\":true,\"name\":\"fleet\",\"query\":\"label_values(scalws_controller_generation, fleet)\",\"refresh\":2,\"sort\":1,\"type\":\"query\"}]},\"time\":{\"from\":\"now-1h\",\"to\":\"now\"},\"title\":\"ScalWS\",\"uid\":\"scalws\"}"
  scalws-traffic.json: "{\"annotations\":{\"list\":[]},\"description\":\"Requests, errors and latency by Ingress, route and backend Service, and the proxies' CPU and memory.\",\"editable\":true,\"graphTooltip\":1,\"panels\":[{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":0},\"id\":1,\"panels\":[],\"title\":\"Selected Ingresses and routes\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"By status code, including the proxy's own responses. 499 means that the client disconnected.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"reqps\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":1},\"id\":2,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (code) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval]))\",\"legendFormat\":\"{{code}}\",\"refId\":\"A\"}],\"title\":\"Requests\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From the request headers to the end of the response. The highest bucket is 10 s.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":1},\"id\":3,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (le) (rate(scalwsd_route_request_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"p99\",\"refId\":\"A\"},{\"expr\":\"histogram_quantile(0.9, sum by (le) (rate(scalwsd_route_request_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"p90\",\"refId\":\"B\"},{\"expr\":\"histogram_quantile(0.5, sum by (le) (rate(scalwsd_route_request_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"p50\",\"refId\":\"C\"}],\"title\":\"Request duration\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From the first attempt to the response headers or a failure, including retries.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":1},\"id\":4,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (le) (rate(scalwsd_route_upstream_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"p99\",\"refId\":\"A\"},{\"expr\":\"histogram_quantile(0.9, sum by (le) (rate(scalwsd_route_upstream_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"p90\",\"refId\":\"B\"},{\"expr\":\"histogram_quantile(0.5, sum by (le) (rate(scalwsd_route_upstream_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"p50\",\"refId\":\"C\"}],\"title\":\"Upstream duration\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":9},\"id\":5,\"panels\":[],\"title\":\"By object (top 20)\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"_overflow stands for the series beyond --route-metrics-limit.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"reqps\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":10},\"id\":6,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, sum by (route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{route_kind}} {{route_namespace}}/{{route_name}}\",\"refId\":\"A\"}],\"title\":\"Requests by object\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The fraction of 5xx responses and gRPC server errors. Objects without any are not shown.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":10},\"id\":7,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, sum by (route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", code=~\\\"5..\\\"}[$__rate_interval]) or rate(scalwsd_route_grpc_calls_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", code=\\\"2xx\\\", grpc_status=~\\\"UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS\\\"}[$__rate_interval])) / sum by (route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{route_kind}} {{route_namespace}}/{{route_name}}\",\"refId\":\"A\"}],\"title\":\"Errors by object\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From the request headers to the end of the response.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":10},\"id\":8,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, histogram_quantile(0.99, sum by (route_kind, route_namespace, route_name, le) (rate(scalwsd_route_request_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval]))))\",\"legendFormat\":\"{{route_kind}} {{route_namespace}}/{{route_name}}\",\"refId\":\"A\"}],\"title\":\"Request duration by object, p99\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":18},\"id\":9,\"panels\":[],\"title\":\"By backend Service (top 20)\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Select one route to compare a canary with its main Service.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"reqps\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":19},\"id\":10,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, sum by (backend) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", backend!=\\\"\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{backend}}\",\"refId\":\"A\"}],\"title\":\"Requests by backend\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The fraction of 5xx responses and gRPC server errors, including 503 for a Service without endpoints.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":19},\"id\":11,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, sum by (backend) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", backend!=\\\"\\\", code=~\\\"5..\\\"}[$__rate_interval]) or rate(scalwsd_route_grpc_calls_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", backend!=\\\"\\\", code=\\\"2xx\\\", grpc_status=~\\\"UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS\\\"}[$__rate_interval])) / sum by (backend) (rate(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", backend!=\\\"\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{backend}}\",\"refId\":\"A\"}],\"title\":\"Errors by backend\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From the first attempt to the response headers or a failure.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":19},\"id\":12,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, histogram_quantile(0.99, sum by (backend, le) (rate(scalwsd_route_upstream_duration_seconds_bucket{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", backend!=\\\"\\\"}[$__rate_interval]))))\",\"legendFormat\":\"{{backend}}\",\"refId\":\"A\"}],\"title\":\"Upstream duration by backend, p99\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":27},\"id\":23,\"panels\":[],\"title\":\"Causes (top 20)\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Requests that the proxy failed or denied, by reason code. Run scalwsctl why on the object.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"reqps\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":12,\"x\":0,\"y\":28},\"id\":24,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, sum by (route_kind, route_namespace, route_name, reason) (rate(scalwsd_route_local_responses_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\", reason!~\\\"redirect|preflight\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{route_kind}} {{route_namespace}}/{{route_name}} {{reason}}\",\"refId\":\"A\"}],\"title\":\"Proxy errors by object and reason\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Endpoints ejected in the last 5 minutes, counted on each proxy. scalwsctl why names the pods.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":12,\"x\":12,\"y\":28},\"id\":25,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"topk(20, sum by (backend, reason) ((increase(scalwsd_route_ejections_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[5m]) and scalwsd_route_ejections_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"} offset 5m) or scalwsd_route_ejections_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}))\",\"legendFormat\":\"{{backend}} {{reason}}\",\"refId\":\"A\"}],\"title\":\"Ejections by backend\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":36},\"id\":13,\"panels\":[],\"title\":\"Throughput and refused objects\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Body bytes, counted when a request ends.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"Bps\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":12,\"x\":0,\"y\":37},\"id\":14,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum(rate(scalwsd_route_response_bytes_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval]))\",\"legendFormat\":\"responses\",\"refId\":\"A\"},{\"expr\":\"sum(rate(scalwsd_route_request_bytes_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\", route_name=~\\\"$route\\\"}[$__rate_interval]))\",\"legendFormat\":\"requests\",\"refId\":\"B\"}],\"title\":\"Throughput\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Objects that the controller refuses to serve, in every fleet and namespace. Run scalwsctl why.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"short\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":12,\"x\":12,\"y\":37},\"id\":15,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"max by (object_kind, object_namespace, object_name) (scalws_controller_object_refused)\",\"legendFormat\":\"{{object_kind}} {{object_namespace}}/{{object_name}}\",\"refId\":\"A\"}],\"title\":\"Refused objects\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":45},\"id\":19,\"panels\":[],\"title\":\"Certificates, changes and reason codes\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Of the certificates that the objects of a namespace are served with. Negative once one has expired.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":0,\"y\":46},\"id\":20,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"bottomk(20, min by (object_namespace) (scalws_controller_namespace_certificate_expiration_timestamp_seconds{object_namespace=~\\\"$namespace\\\"}) - time())\",\"legendFormat\":\"{{object_namespace}}\",\"refId\":\"A\"}],\"title\":\"Time until the first certificate expires\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"From a change to its ACK by a proxy, for all routes of the fleet.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"s\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":8,\"y\":46},\"id\":21,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"histogram_quantile(0.99, sum by (fleet, lane, le) (rate(scalws_controller_push_lag_seconds_bucket{fleet=~\\\"$fleet\\\"}[$__rate_interval])))\",\"legendFormat\":\"{{fleet}} {{lane}}\",\"refId\":\"A\"}],\"title\":\"Push lag, p99\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"By reason code, for all routes of the fleet.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"reqps\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":8,\"x\":16,\"y\":46},\"id\":22,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"sum by (reason) (rate(scalwsd_local_responses_total{fleet=~\\\"$fleet\\\", reason!=\\\"health_check\\\"}[$__rate_interval])) > 0\",\"legendFormat\":\"{{reason}}\",\"refId\":\"A\"}],\"title\":\"Responses that the proxy generated\",\"type\":\"timeseries\"},{\"collapsed\":false,\"gridPos\":{\"h\":1,\"w\":24,\"x\":0,\"y\":54},\"id\":16,\"panels\":[],\"title\":\"Proxies\",\"type\":\"row\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"The scalwsd worker of each pod, for all routes. 100% is one core.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"percentunit\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":12,\"x\":0,\"y\":55},\"id\":17,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"rate(scalwsd_process_cpu_seconds_total{fleet=~\\\"$fleet\\\"}[$__rate_interval])\",\"legendFormat\":\"{{pod}}\",\"refId\":\"A\"}],\"title\":\"Proxy CPU\",\"type\":\"timeseries\"},{\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"description\":\"Resident memory of the scalwsd worker of each pod.\",\"fieldConfig\":{\"defaults\":{\"color\":{\"mode\":\"palette-classic\"},\"custom\":{\"fillOpacity\":8},\"min\":0,\"unit\":\"bytes\"},\"overrides\":[]},\"gridPos\":{\"h\":8,\"w\":12,\"x\":12,\"y\":55},\"id\":18,\"options\":{\"legend\":{\"calcs\":[],\"displayMode\":\"list\",\"placement\":\"bottom\",\"showLegend\":true},\"tooltip\":{\"mode\":\"multi\",\"sort\":\"desc\"}},\"targets\":[{\"expr\":\"scalwsd_process_resident_memory_bytes{fleet=~\\\"$fleet\\\"}\",\"legendFormat\":\"{{pod}}\",\"refId\":\"A\"}],\"title\":\"Proxy memory\",\"type\":\"timeseries\"}],\"refresh\":\"30s\",\"schemaVersion\":39,\"tags\":[\"scalws\",\"ingress\"],\"templating\":{\"list\":[{\"label\":\"Data source\",\"name\":\"datasource\",\"query\":\"prometheus\",\"type\":\"datasource\"},{\"allValue\":\".*\",\"current\":{\"text\":\"All\",\"value\":\"$__all\"},\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"includeAll\":true,\"label\":\"Fleet\",\"multi\":true,\"name\":\"fleet\",\"query\":\"label_values(scalwsd_resources, fleet)\",\"refresh\":2,\"sort\":1,\"type\":\"query\"},{\"allValue\":\".*\",\"current\":{\"text\":\"All\",\"value\":\"$__all\"},\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"includeAll\":true,\"label\":\"Namespace\",\"multi\":true,\"name\":\"namespace\",\"query\":\"label_values(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\"}, route_namespace)\",\"refresh\":2,\"sort\":1,\"type\":\"query\"},{\"allValue\":\".*\",\"current\":{\"text\":\"All\",\"value\":\"$__all\"},\"datasource\":{\"type\":\"prometheus\",\"uid\":\"${datasource}\"},\"includeAll\":true,\"label\":\"Ingress or route\",\"multi\":true,\"name\":\"route\",\"query\":\"label_values(scalwsd_route_requests_total{fleet=~\\\"$fleet\\\", route_namespace=~\\\"$namespace\\\"}, route_name)\",\"refresh\":2,\"sort\":1,\"type\":\"query\"}]},\"time\":{\"from\":\"now-1h\",\"to\":\"now\"},\"title\":\"ScalWS traffic\",\"uid\":\"scalws-traffic\"}"
---
# Source: scalws/templates/gateway-fleets.yaml
# Without admission-policy.yaml, this role could run any pod as any service account and delete any Service.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-per-gateway
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
- {apiGroups: [""], resources: [configmaps, serviceaccounts], verbs: [get, create, patch]}
- {apiGroups: [""], resources: [services], verbs: [get, create, patch, delete]}
- {apiGroups: [apps], resources: [deployments], verbs: [get, create, patch, delete]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, create, patch, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, create, patch]}
---
# Source: scalws/templates/rbac.yaml
# A test checks that these rules match docs/reference/controller-rights.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
# Backends, certificates, CA bundles, credentials, header ConfigMaps and namespace labels.
- apiGroups: [""]
  resources: [services, secrets, configmaps, namespaces]
  verbs: [list, watch]
# Verifies that an agent's pod exists, at enrollment and afterwards.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
# Resolves a pod's owners to the workload that a ProxyFleet declares.
- apiGroups: [apps]
  resources: [replicasets, deployments, daemonsets, statefulsets]
  verbs: [get]
# Validates agent tokens.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
# Backend addresses.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
# Fleet definitions, and the policies of Ingresses and routes.
- apiGroups: [scalws.io]
  resources: [proxyfleets, routepolicies]
  verbs: [list, watch]
# Their status.
- apiGroups: [scalws.io]
  resources: [proxyfleets/status, routepolicies/status]
  verbs: [patch]
# Tells whether objects are being deleted because their CRD is.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get]
# References across namespaces, also those of Ingresses and fleets.
- apiGroups: [gateway.networking.k8s.io]
  resources: [referencegrants]
  verbs: [list, watch]
# Ingress configuration.
- apiGroups: [networking.k8s.io]
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
# Publishes Ingress addresses. This does not allow changing the spec.
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
# Gateway API configuration.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses, gateways, listenersets, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, backendtlspolicies]
  verbs: [list, watch]
# The parameters of GatewayClasses and Gateways.
- apiGroups: [scalws.io]
  resources: [proxyfleettemplates]
  verbs: [list, watch]
# Gateway API status.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses/status, gateways/status, listenersets/status, httproutes/status, grpcroutes/status, tlsroutes/status,
    tcproutes/status, udproutes/status, backendtlspolicies/status]
  verbs: [patch]
# Detects changes to the objects of Gateways. The permission to write them is in gateway-fleets.yaml.
- {apiGroups: [""], resources: [serviceaccounts], verbs: [list, watch]}
- {apiGroups: [apps], resources: [deployments], verbs: [list, watch]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list, watch]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch]}
# A new leader lists existing Events once to avoid duplicates.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
---
# Source: scalws/templates/rbac.yaml
# The rules above that a RoleBinding cannot grant.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-controller-cluster-scoped
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
- {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get]}
- {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses], verbs: [list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status], verbs: [patch]}
---
# Source: scalws/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-admin
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- {apiGroups: [gateway.networking.k8s.io], resources: ["referencegrants"], verbs: ["create","update","patch","delete","deletecollection"]}
---
# Source: scalws/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-edit
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- {apiGroups: [scalws.io], resources: ["routepolicies"], verbs: ["create","update","patch","delete","deletecollection"]}
- {apiGroups: [gateway.networking.k8s.io], resources: ["httproutes","grpcroutes","tlsroutes","tcproutes","udproutes","backendtlspolicies"], verbs: ["create","update","patch","delete","deletecollection"]}
---
# Source: scalws/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-view
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [scalws.io], resources: ["routepolicies","proxyfleets","proxyfleettemplates"], verbs: ["get","list","watch"]}
- {apiGroups: [gateway.networking.k8s.io], resources: ["httproutes","grpcroutes","tlsroutes","tcproutes","udproutes","backendtlspolicies","gateways","listenersets","referencegrants"], verbs: ["get","list","watch"]}
---
# Source: scalws/templates/webhook.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: scalws-system-scalws-webhook
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
# Publishes the CA bundle and the token. The admission policy of the same name denies any other change.
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingwebhookconfigurations]
  resourceNames: [scalws-system-scalws-webhook]
  verbs: [get, patch]
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: scalws-system-scalws-controller-cluster-scoped
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-controller-cluster-scoped}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/webhook.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: scalws-system-scalws-webhook
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-webhook}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/acme.yaml
# A test checks that these rules match docs/reference/acme-rights.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scalws-controller
  namespace: "certificates"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, delete]}
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
# Leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get, watch, update]
# Recreates a deleted Lease. RBAC cannot restrict create by resourceNames.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
# The CA that signs agent certificates.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [scalws-ca]
  verbs: [get, update]
# The history of changes.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [scalws-history]
  verbs: [get, update]
# Creates both Secrets. RBAC cannot restrict create by resourceNames.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
# The CA bundle for agents, the dates of edited claims and the last good settings. With server-side apply, resourceNames restricts create as well.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [scalws-ca-bundle, scalws-claims]
  verbs: [get, create, patch]
---
# Source: scalws/templates/rbac.yaml
# For users of scalwsctl; not bound by default. It allows reading status in all namespaces, approving a deletion and promoting settings.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scalws-operator
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
# Finds the controllers and the leader.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get]
# Reaches the status API. The WebSocket starts as a GET, and newer API servers require both verbs.
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
# The remaining rules are for `check`, `dump` and the kubectl commands that they suggest.
- apiGroups: [""]
  resources: [pods, pods/log, services, events]
  verbs: [get, list]
- apiGroups: [apps]
  resources: [deployments, daemonsets]
  verbs: [get, list]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [scalws-ca-bundle]
  verbs: [get]
---
# Source: scalws/templates/tenants.yaml
# This only reaches the port. A request also needs a token, which the role `edit` can create for its own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scalws-tenants
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
rules:
- apiGroups: [""]
  resources: [services/proxy]
  resourceNames: ["https:scalws-tenants:https"]
  verbs: [get, create]
---
# Source: scalws/templates/acme.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-controller
  namespace: "certificates"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/gateway-fleets.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-system-scalws-per-gateway
  namespace: "shop"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-per-gateway}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/gateway-fleets.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-system-scalws-per-gateway
  namespace: "blog"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-per-gateway}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-system-scalws-controller
  namespace: "shop"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-system-scalws-controller
  namespace: "blog"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-system-scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/tenants.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-tenants
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-tenants}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts"}
---
# Source: scalws/templates/controller.yaml
# Agents discover replicas through this headless Service. Unready replicas are included because they redirect agents to the leader.
apiVersion: v1
kind: Service
metadata:
  name: scalws-agents
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    app.kubernetes.io/component: controller
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: controller
  ports:
  - {name: enrollment, port: 9443, targetPort: enrollment}
  - {name: push, port: 9444, targetPort: push}
  - {name: metrics, port: 9445, targetPort: metrics}
---
# Source: scalws/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    app.kubernetes.io/component: proxy
    exposure: public
  annotations:
    example.com/scheme: public
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  ipFamilies:
  - IPv4
  ipFamilyPolicy: PreferDualStack
  loadBalancerClass: example.com/balancer
  loadBalancerIP: 198.51.100.1
  loadBalancerSourceRanges:
  - 192.0.2.0/24
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: proxy
  ports:
  - {name: http, port: 80, targetPort: 8080, nodePort: 30080}
  - {name: https, port: 443, targetPort: 8080}
  - {name: http-8080, port: 8080, targetPort: 18080}
  - {name: https-9443, port: 9443, targetPort: 9443, nodePort: 30943}
  - {name: tls-853, port: 853, targetPort: 853}
  - {name: tcp-53, port: 53, targetPort: 53}
  - {name: udp-53, port: 53, targetPort: 53, protocol: UDP}
---
# Source: scalws/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: scalws-edge-internal
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    app.kubernetes.io/component: proxy
  annotations:
    example.com/scheme: internal
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  ipFamilies:
  - IPv4
  ipFamilyPolicy: PreferDualStack
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: proxy
  ports:
  - {name: http, port: 81, targetPort: 8080}
  - {name: https, port: 443, targetPort: 8080}
  - {name: http-8080, port: 8080, targetPort: 18080}
  - {name: https-9443, port: 9443, targetPort: 9443}
  - {name: tls-853, port: 853, targetPort: 853}
  - {name: tcp-53, port: 53, targetPort: 53}
  - {name: udp-53, port: 53, targetPort: 53, protocol: UDP}
---
# Source: scalws/templates/tenants.yaml
apiVersion: v1
kind: Service
metadata:
  name: scalws-tenants
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: controller
  ports:
  - {name: https, port: 443, targetPort: tenants}
---
# Source: scalws/templates/webhook.yaml
apiVersion: v1
kind: Service
metadata:
  name: scalws-webhook
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: controller
  ports:
  - {name: https, port: 443, targetPort: webhook}
---
# Source: scalws/templates/controller.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    app.kubernetes.io/component: controller
  annotations:
    example.com/note: workload
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
  strategy:
    type: Recreate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: scalws
        app.kubernetes.io/instance: scalws
        app.kubernetes.io/version: "0.3.0"
        app.kubernetes.io/managed-by: Helm
        example.com/owner: platform
        app.kubernetes.io/component: controller
        tier: control
      annotations:
        checksum/acme-ca: dac8fb8a05d70259fcf140d3e1082b28b8f2dd4ffd291a3c27984dc8c4253e14
        example.com/note: pod
    spec:
      serviceAccountName: scalws-controller
      # Long enough to release the Lease.
      terminationGracePeriodSeconds: 15
      imagePullSecrets:
      - name: pull
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - key: dedicated
        operator: Exists
      containers:
      - name: controller
        image: mirror.example.com:5000/controller:0.1.0@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
        imagePullPolicy: IfNotPresent
        args:
        - --source=cluster
        - --ca-secret=scalws-system/scalws-ca
        - --ca-configmap=scalws-system/scalws-ca-bundle
        - --claims-configmap=scalws-system/scalws-claims
        - --history-secret=scalws-system/scalws-history
        - --ca-lifetime=8760h
        - --certificate-lifetime=24h
        - --agent-auth=pod-token
        - --fleet=scalws-system/edge
        - --lease=scalws-system/scalws-controller
        - --lease-duration=15s
        - --renew-deadline=10s
        - --retry-period=2s
        - --status-rate=50
        - "--listen=::"
        - --advertise=$(POD_IP)
        - --state=/var/lib/scalws
        - --socket=/run/scalws/controller.sock
        - --metrics-listen=[::]:9445
        - --status-listen=127.0.0.1:9446
        - --status-page
        - --tenant-listen=[::]:9447
        - --log=json
        - --webhook-listen=[::]:8443
        - --webhook-service=scalws-system/scalws-webhook
        - --webhook-configuration=scalws-system-scalws-webhook
        - --provision-gateways
        - --fleet-selector=!scalws.io/controller
        - --namespace=shop
        - --namespace=blog
        - --namespace=scalws-system
        - "--secret-selector=scalws.io/use=true"
        - "--config-map-selector=tier in (edge)"
        - "--acme-directory=https://ca.example.com/directory"
        - --acme-accept-terms
        - --acme-namespace=certificates
        - --acme-orders-per-hour=10
        - "--acme-contact=admin@example.com"
        - --acme-ca-bundle=/etc/scalws/acme-ca/ca.crt
        - "--acme-eab-key-id=kid-1"
        - --acme-eab-key-file=/etc/scalws/acme-eab/key
        - "--acme-domains=blog=blog.example.com"
        - "--acme-domains=shop=shop.example.com,*.example.org"
        - "--gateway-api=true"
        env:
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        - name: SCALWS_LOG
          value: info,controller=debug,kube_client::client::builder=off
        - name: HTTPS_PROXY
          value: http://proxy.example.com:3128
        - name: OTEL_EXPORTER_OTLP_CERTIFICATE
          value: /etc/scalws/tracing/ca.crt
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: https://collector.monitoring:4317
        - name: OTEL_EXPORTER_OTLP_PROTOCOL
          value: grpc
        - name: OTEL_RESOURCE_ATTRIBUTES
          value: deployment.environment.name=east%2C%20west
        - name: OTEL_TRACES_SAMPLER
          value: parentbased_traceidratio
        - name: OTEL_TRACES_SAMPLER_ARG
          value: "0.5"
        ports:
        - {name: enrollment, containerPort: 9443}
        - {name: push, containerPort: 9444}
        - {name: metrics, containerPort: 9445}
        - {name: tenants, containerPort: 9447}
        - {name: webhook, containerPort: 8443}
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 10
        readinessProbe:
          httpGet:
            path: /readyz
            port: metrics
          periodSeconds: 5
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 160Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: state, mountPath: /var/lib/scalws}
        - {name: run, mountPath: /run/scalws}
        - {name: acme-ca, mountPath: /etc/scalws/acme-ca, readOnly: true}
        - {name: acme-eab, mountPath: /etc/scalws/acme-eab, readOnly: true}
        - mountPath: /scratch
          name: scratch
        - mountPath: /etc/scalws/tracing
          name: tracing
          readOnly: true
      - image: shipper:1
        name: shipper
      volumes:
      # Local state. It never holds keys, and the epoch is stored on the Lease.
      - {name: state, emptyDir: {sizeLimit: 256Mi}}
      - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
      - {name: acme-ca, configMap: {name: scalws-acme-ca}}
      - name: acme-eab
        secret: {secretName: "eab", items: [{key: "hmac", path: key}]}
      - emptyDir: {}
        name: scratch
      - name: tracing
        projected:
          sources:
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: collector-ca
              optional: true
---
# Source: scalws/templates/fleet.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    app.kubernetes.io/component: proxy
spec:
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: scalws
        app.kubernetes.io/instance: scalws
        app.kubernetes.io/version: "0.3.0"
        app.kubernetes.io/managed-by: Helm
        example.com/owner: platform
        app.kubernetes.io/component: proxy
        tier: edge
      annotations:
        example.com/scrape: "true"
    spec:
      serviceAccountName: scalws-edge
      automountServiceAccountToken: false
      # The drain delay, the drain timeout and a margin.
      terminationGracePeriodSeconds: 50
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: edge
                operator: Exists
                values: []
            weight: 1
      dnsConfig:
        options:
        - name: ndots
          value: "2"
      imagePullSecrets:
      - name: pull
      initContainers:
      - image: prepare:1
        name: prepare
        resources:
          limits:
            cpu: 1
          requests:
            cpu: 0.5
            memory: 1024Mi
      - image: wait:latest
        name: wait
      priorityClassName: edge
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
        sysctls:
        - name: net.ipv4.ip_unprivileged_port_start
          value: "0"
      tolerations:
      - effect: ""
        key: dedicated
        operator: Exists
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: proxy
            app.kubernetes.io/instance: scalws
            app.kubernetes.io/name: scalws
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: proxy
            app.kubernetes.io/instance: scalws
            app.kubernetes.io/name: scalws
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
      - name: scalwsd
        image: registry.example.com/scalws/scalws-proxy:0.1.0
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/scalwsd]
        args:
        - run
        - --volume=/run/scalws
        - --admin=/run/scalws/admin.sock
        - --drain-delay=10s
        - --drain-timeout=30s
        - --buffer-dir=/var/cache/scalws
        - --buffer-size-mib=4096
        - --service-fallback
        - --probe-port=9447
        - --access-log=stdout
        - --log=json
        - --route-metrics-limit=1000
        env:
        # For topology hints. Kubernetes 1.35 and later copy the zone label from the node; without it the value is empty.
        - name: SCALWS_NODE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: SCALWS_ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        - name: SCALWS_LOG
          value: warn
        - name: SCALWS_FLEET
          value: scalws-system/edge
        - name: SCALWS_RATE_LIMIT_STORE
          value: rediss://proxy@valkey.example.com:6380/1
        - name: SCALWS_RATE_LIMIT_TIMEOUT
          value: 5ms
        - name: SCALWS_RATE_LIMIT_CA_FILE
          value: /etc/scalws/rate-limit-store/ca
        - name: SCALWS_RATE_LIMIT_PASSWORD_FILE
          value: /etc/scalws/rate-limit-store/password
        - name: EMPTY
          value: ""
        - name: CPUS
          valueFrom:
            resourceFieldRef:
              resource: limits.cpu
        - name: KEY
          valueFrom:
            secretKeyRef:
              key: key
              name: settings
              optional: false
        - name: OTEL_EXPORTER_OTLP_CERTIFICATE
          value: /etc/scalws/tracing/ca.crt
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: https://collector.monitoring:4317
        - name: OTEL_EXPORTER_OTLP_PROTOCOL
          value: grpc
        - name: OTEL_RESOURCE_ATTRIBUTES
          value: deployment.environment.name=east%2C%20west
        - name: OTEL_SERVICE_NAME
          value: edge
        - name: OTEL_TRACES_SAMPLER
          value: parentbased_traceidratio
        - name: OTEL_TRACES_SAMPLER_ARG
          value: "0.5"
        ports:
        - {name: http, containerPort: 8080}
        - {name: https, containerPort: 8443}
        livenessProbe:
          failureThreshold: 4
          httpGet:
            path: /healthz
            port: 9447
          initialDelaySeconds: 4
          periodSeconds: 2
          terminationGracePeriodSeconds: 1
          timeoutSeconds: 2
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /servingz
            port: 9447
          periodSeconds: 1
          timeoutSeconds: 2
        startupProbe:
          httpGet:
            port: 9447
          initialDelaySeconds: 0
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            ephemeral-storage: 4224Mi
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: volume, mountPath: /run/scalws}
        - {name: request-buffer, mountPath: /var/cache/scalws}
        - mountPath: /etc/ssl/certs
          name: roots
          readOnly: false
        - mountPath: /etc/scalws/tracing
          name: tracing
          readOnly: true
        - mountPath: /etc/scalws/rate-limit-store
          name: rate-limit-store
          readOnly: true
      - name: agent
        image: registry.example.com/scalws/scalws-proxy:0.1.0
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/scalws-agent]
        args:
        - --controller=scalws-agents.scalws-system.svc
        - --ca-file=/etc/scalws/ca-bundle/ca.crt
        - --token=/var/run/secrets/scalws.io/token
        - --volume=/run/scalws
        - --admin=/run/scalws/admin.sock
        - --auto-restart
        - --metrics-listen=[::]:9446
        - --name=$(POD_NAME)
        - --log=json
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: SCALWS_LOG
          value: warn
        - name: SCALWS_HANG_TIMEOUT_SECONDS
          value: "20"
        ports:
        - {name: metrics, containerPort: 9446}
        livenessProbe:
          failureThreshold: 12
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 10
          terminationGracePeriodSeconds: 1
        # Keep applying endpoint changes during the drain delay.
        lifecycle: {preStop: {sleep: {seconds: 10}}}
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: volume, mountPath: /run/scalws}
        - {name: ca-bundle, mountPath: /etc/scalws/ca-bundle, readOnly: true}
        - {name: token, mountPath: /var/run/secrets/scalws.io, readOnly: true}
      - image: registry.example.com:5000/shipper
        name: shipper
        ports:
        - containerPort: 2020
        readinessProbe:
          grpc:
            port: 2020
      volumes:
      # Memory-backed, because it holds private keys.
      - {name: volume, emptyDir: {medium: Memory, sizeLimit: 1024Mi}}
      # The kubelet evicts a pod that exceeds the limit, so it is above what scalwsd uses.
      - {name: request-buffer, emptyDir: {sizeLimit: 4160Mi}}
      # Created by the leader. Pods wait until it exists.
      - {name: ca-bundle, configMap: {name: scalws-ca-bundle}}
      - name: token
        projected:
          sources:
          - serviceAccountToken: {audience: scalws.io/agent, expirationSeconds: 3600, path: token}
      - configMap:
          name: roots
        name: roots
      - name: settings
        secret:
          secretName: settings
      - downwardAPI:
          items:
          - fieldRef:
              fieldPath: metadata.labels
            path: labels
        name: labels
      - emptyDir: {}
        name: scratch
      - name: tracing
        projected:
          sources:
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: collector-ca
              optional: true
      - name: rate-limit-store
        projected:
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca
              name: store-tls
              optional: true
          - secret:
              items:
              - key: password
                path: password
              name: store
              optional: true
---
# Source: scalws/templates/fleet.yaml
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: scalws-edge}
  minReplicas: 2
  maxReplicas: 10
  metrics:
  - type: Resource
    resource:
      name: cpu
      target: {type: Utilization, averageUtilization: 70}
  - type: Resource
    resource:
      name: memory
      target: {type: Utilization, averageUtilization: 80}
  - pods:
      metric:
        name: requests
      target:
        averageValue: 1k
        type: AverageValue
    type: Pods
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
---
# Source: scalws/templates/fleet.yaml
# A fleet receives configuration only if a class references it.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: scalws
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws-system, name: edge}
---
# Source: scalws/templates/controller.yaml
# Without it, a renewal of the Lease waits in the same queues as the controllers' lists and the requests of other operators.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: scalws-system-scalws-leader-election
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  priorityLevelConfiguration: {name: leader-election}
  # After the schemas for the leader elections of Kubernetes itself, at 100 and 200.
  matchingPrecedence: 250
  distinguisherMethod: {type: ByUser}
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount: {name: scalws-controller, namespace: "scalws-system"}
    resourceRules:
    - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: ["*"], namespaces: ["scalws-system"]}
---
# Source: scalws/templates/fleet.yaml
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: public
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleet, namespace: scalws-system, name: edge}
---
# Source: scalws/templates/gateway-fleets.yaml
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: dedicated
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleetTemplate, namespace: scalws-system, name: scalws-per-gateway}
---
# Source: scalws/templates/controller.yaml
# A Lease without a holder is acquired immediately; a missing one only after a lease duration.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
---
# Source: scalws/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: scalws-edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
  # The agent also exposes the metrics of scalwsd. The labels match those that the controller uses for a proxy.
  podMetricsEndpoints:
  - port: metrics
    interval: 15s
    relabelings:
    - {action: replace, targetLabel: fleet, replacement: scalws-system/edge}
    - {action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_node_name]}
    - action: replace
      replacement: east
      targetLabel: cluster
    metricRelabelings:
    - action: drop
      regex: process_.*
      sourceLabels:
      - __name__
    scrapeTimeout: 5s
---
# Source: scalws/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: scalws-per-gateway
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    release: prometheus
spec:
  namespaceSelector: {matchNames: ["shop","blog"]}
  # A proxy with 500 routes has about 17,000 series.
  sampleLimit: 20000
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: gateway-proxy
  podMetricsEndpoints:
  - port: metrics
    interval: 15s
    relabelings:
    # A tenant can give any pod these labels. A target without a `fleet` label could export the series of any fleet.
    - action: keep
      sourceLabels:
      - __meta_kubernetes_pod_label_gateway_networking_k8s_io_gateway_name
      - __meta_kubernetes_pod_label_scalws_io_gateway_fleet
      regex: .+;.*-.+
    # The controller calls the fleet NAMESPACE/gateway_NAME_HASH.
    - action: replace
      targetLabel: fleet
      sourceLabels:
      - __meta_kubernetes_namespace
      - __meta_kubernetes_pod_label_gateway_networking_k8s_io_gateway_name
      - __meta_kubernetes_pod_label_scalws_io_gateway_fleet
      regex: (.+);(.+);.*-(.+)
      replacement: ${1}/gateway_${2}_${3}
    - {action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_node_name]}
    - action: replace
      replacement: east
      targetLabel: cluster
    scrapeTimeout: 5s
    metricRelabelings:
    - {action: keep, sourceLabels: [__name__], regex: (scalwsd|scalws_agent)_.*}
    # Keeps the series of routes only if they are in the pod's namespace, so that no tenant can speak for another.
    - {action: replace, sourceLabels: [namespace], targetLabel: __tmp_owner}
    - {action: replace, sourceLabels: [route_namespace], regex: "([^_].*)", targetLabel: __tmp_owner}
    - {action: keepequal, sourceLabels: [namespace], targetLabel: __tmp_owner}
    - {action: labeldrop, regex: __tmp_owner}
    - action: drop
      regex: process_.*
      sourceLabels:
      - __name__
---
# Source: scalws/templates/alerts.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: scalws
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    release: prometheus
spec:
  groups:
  - name: scalws
    rules:
    - expr: clamp_min(sum by (fleet) (rate(scalwsd_requests_total[2m])) - sum by (fleet)
        (rate(scalwsd_local_responses_total{reason="health_check"}[2m])), 0)
      record: fleet:scalws_requests:rate2m
    - expr: clamp_min(fleet:scalws_requests:rate2m - sum by (fleet) (rate(scalwsd_requests_total{code=~"4xx|5xx"}[2m])),
        0)
      record: fleet:scalws_successful_requests:rate2m
    - expr: quantile_over_time(0.5, fleet:scalws_successful_requests:rate2m[30m])
      record: fleet:scalws_successful_requests:median30m
    - expr: sum by (fleet, reason) (rate(scalwsd_local_responses_total{reason!~"health_check|redirect|preflight|acme_challenge"}[2m]))
      record: fleet_reason:scalws_local_responses:rate2m
    - expr: |-
        sum by (fleet) (
          sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total{backend!="",code=~"[123].."}[2m]))
          / (sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total[2m])) > 0) > bool 0.5
        )
      record: fleet:scalws_served_namespaces:count2m
    - expr: sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[5m]))
        / sum by (fleet) (rate(scalwsd_requests_total[5m]))
      record: fleet:scalws_failed_requests:ratio_rate5m
    - expr: sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[30m]))
        / sum by (fleet) (rate(scalwsd_requests_total[30m]))
      record: fleet:scalws_failed_requests:ratio_rate30m
    - expr: sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[1h]))
        / sum by (fleet) (rate(scalwsd_requests_total[1h]))
      record: fleet:scalws_failed_requests:ratio_rate1h
    - expr: sum by (fleet) (rate(scalwsd_local_responses_total{reason="overloaded"}[6h]))
        / sum by (fleet) (rate(scalwsd_requests_total[6h]))
      record: fleet:scalws_failed_requests:ratio_rate6h
    - expr: sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[5m]))
        / sum by (fleet) (rate(scalws_controller_fleet_changes_total[5m]))
      record: fleet:scalws_late_changes:ratio_rate5m
    - expr: sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[30m]))
        / sum by (fleet) (rate(scalws_controller_fleet_changes_total[30m]))
      record: fleet:scalws_late_changes:ratio_rate30m
    - expr: sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[1h]))
        / sum by (fleet) (rate(scalws_controller_fleet_changes_total[1h]))
      record: fleet:scalws_late_changes:ratio_rate1h
    - expr: sum by (fleet) (rate(scalws_controller_fleet_changes_total{result="late"}[6h]))
        / sum by (fleet) (rate(scalws_controller_fleet_changes_total[6h]))
      record: fleet:scalws_late_changes:ratio_rate6h
    - alert: ScalwsFleetDown
      annotations:
        description: Its pods are missing, unready or crashing. Run `scalwsctl check`.
        runbook_url: docs/reference/alerts.md#scalwsfleetdown
        summary: Fleet {{ $labels.fleet }} has routes and no proxy that serves them.
      expr: max by (fleet) (scalws_controller_proxies_serving) == 0 and max by (fleet)
        (scalws_controller_routes) > 0
      for: 1m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{
          end }}'
    - alert: ScalwsRequestsFailing
      annotations:
        description: '{{ with printf "topk(1, fleet_reason:scalws_local_responses:rate2m{fleet=''%s''}
          > 0)" $labels.fleet | query }}The most frequent reason code is {{ . | first
          | label "reason" }}.{{ else }}The backends send these responses.{{ end }} Run
          `scalwsctl history`.'
        runbook_url: docs/reference/alerts.md#scalwsrequestsfailing
        summary: Almost all requests to fleet {{ $labels.fleet }} get 4xx or 5xx.
      expr: |-
        fleet:scalws_successful_requests:rate2m < 0.1 * (fleet:scalws_requests:rate2m >= 0.05)
        and on (fleet) (
          fleet:scalws_successful_requests:rate2m < 0.1 * (fleet:scalws_successful_requests:median30m >= 1)
          unless (fleet:scalws_served_namespaces:count2m > 0) >= 0.5 * quantile_over_time(0.5, fleet:scalws_served_namespaces:count2m[30m])
          or ALERTS{alertname="ScalwsRequestsFailing", alertstate="firing"}
        )
      for: 1m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{
          end }}'
    - alert: ScalwsBackendsUnreachable
      annotations:
        description: Check the network of its node, and NetworkPolicies.
        runbook_url: docs/reference/alerts.md#scalwsbackendsunreachable
        summary: Proxy {{ $labels.pod }} of fleet {{ $labels.fleet }} reaches no backend.
      expr: |-
        count by (fleet, pod) (
          sum by (fleet, pod, route_namespace) (rate(scalwsd_route_requests_total{route_namespace!="_overflow",code=~"502|504"}[2m])) > 0
        ) >= 2
        unless sum by (fleet, pod) (rate(scalwsd_route_requests_total{backend!="",code=~"[123].."}[2m])) > 0
      for: 5m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{
          end }}'
    - alert: ScalwsTrafficLost
      annotations:
        description: Its proxies are running. Check DNS, the load balancer and TLS handshakes.
        runbook_url: docs/reference/alerts.md#scalwstrafficlost
        summary: Requests have stopped reaching fleet {{ $labels.fleet }}.
      expr: |-
        fleet:scalws_requests:rate2m < 0.05
        and on (fleet) (fleet:scalws_successful_requests:median30m >= 1 or ALERTS{alertname="ScalwsTrafficLost", alertstate="firing"})
      for: 2m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{
          end }}'
    - alert: ScalwsRequestsBurnFast
      annotations:
        description: They are short of memory or file descriptors. Add proxies or memory.
        runbook_url: docs/reference/alerts.md#scalwsrequestsburnfast
        summary: The proxies of fleet {{ $labels.fleet }} failed over 1.44% of requests
          in the last hour.
      expr: |-
        fleet:scalws_failed_requests:ratio_rate1h > 14.4 * 0.001 and fleet:scalws_failed_requests:ratio_rate5m > 14.4 * 0.001
        and sum by (fleet) (increase(scalwsd_local_responses_total{reason="overloaded"}[1h])) >= 20
        unless (
          count by (fleet) (sum by (fleet, route_namespace) (rate(scalwsd_route_local_responses_total{route_namespace!="_overflow",reason="overloaded"}[5m])) > 0) == 1
          and count by (fleet) (sum by (fleet, route_namespace) (rate(scalwsd_route_requests_total[5m])) > 0) > 1
        )
      for: 2m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{
          end }}'
    - alert: ScalwsRequestsBurnSlow
      annotations:
        description: They are short of memory or file descriptors. Add proxies or memory.
        runbook_url: docs/reference/alerts.md#scalwsrequestsburnslow
        summary: The proxies of fleet {{ $labels.fleet }} failed over 0.6% of requests
          in the last six hours.
      expr: |-
        fleet:scalws_failed_requests:ratio_rate6h > 6 * 0.001 and fleet:scalws_failed_requests:ratio_rate30m > 6 * 0.001
        and sum by (fleet) (increase(scalwsd_local_responses_total{reason="overloaded"}[6h])) >= 20
      for: 15m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsChangesBurnFast
      annotations:
        description: A proxy is stuck, or the leader is short of CPU. Run `scalwsctl agents`.
        runbook_url: docs/reference/alerts.md#scalwschangesburnfast
        summary: Over 14.4% of the changes to fleet {{ $labels.fleet }} in the last hour
          were not live within a second.
      expr: |-
        fleet:scalws_late_changes:ratio_rate1h > 14.4 * 0.01 and fleet:scalws_late_changes:ratio_rate5m > 14.4 * 0.01
        and sum by (fleet) (increase(scalws_controller_fleet_changes_total{result="late"}[1h])) >= 20
      for: 2m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: '{{ if match "/gateway_" $labels.fleet }}warning{{ else }}critical{{
          end }}'
    - alert: ScalwsChangesBurnSlow
      annotations:
        description: A proxy is stuck, or the leader is short of CPU. Run `scalwsctl agents`.
        runbook_url: docs/reference/alerts.md#scalwschangesburnslow
        summary: Over 6% of the changes to fleet {{ $labels.fleet }} in the last six hours
          were not live within a second.
      expr: |-
        fleet:scalws_late_changes:ratio_rate6h > 6 * 0.01 and fleet:scalws_late_changes:ratio_rate30m > 6 * 0.01
        and sum by (fleet) (increase(scalws_controller_fleet_changes_total{result="late"}[6h])) >= 20
      for: 15m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsProxyRestarted
      annotations:
        description: It crashed, hung or ran out of memory. Read the log of that pod.
        runbook_url: docs/reference/alerts.md#scalwsproxyrestarted
        summary: scalwsd restarted in pod {{ $labels.pod }} of fleet {{ $labels.fleet
          }}, and closed its connections.
      expr: max by (fleet, pod) (changes(scalwsd_process_start_time_seconds[15m])) > 0
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsBackendUnavailable
      annotations:
        description: The Service does not exist, selects no pod, or its pods are not ready.
          Run `scalwsctl why` on it.
        runbook_url: docs/reference/alerts.md#scalwsbackendunavailable
        summary: '{{ $labels.object_kind }} {{ $labels.object_namespace }}/{{ $labels.object_name
          }} has a backend without a ready endpoint.'
      expr: max by (object_kind, object_namespace, object_name) (scalws_controller_object_without_backend)
        > 0
      for: 5m
      labels:
        severity: warning
    - alert: ScalwsDrainIncomplete
      annotations:
        description: WebSockets and streams are closed at the timeout. Raise `fleet.drain.timeoutSeconds`
          if clients do not reconnect.
        runbook_url: docs/reference/alerts.md#scalwsdrainincomplete
        summary: A terminating proxy of fleet {{ $labels.fleet }} had connections that
          outlast its drain.
      expr: max by (fleet) (max_over_time(scalwsd_connections_undrained[10m])) > 0
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: info
    - alert: ScalwsProxyStuck
      annotations:
        description: It may serve old routes and endpoints. Run `scalwsctl agents`.
        runbook_url: docs/reference/alerts.md#scalwsproxystuck
        summary: Proxy {{ $labels.pod }}{{ with $labels.node }} on node {{ . }}{{ end
          }} of fleet {{ $labels.fleet }} is not current.
      expr: max by (fleet, pod, node) (label_replace(scalws_controller_agent_stuck, "pod",
        "$1", "agent", "(.+)")) > 0
      for: 1m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsFleetStuck
      annotations:
        description: They serve their last configuration. Run `scalwsctl agents`.
        runbook_url: docs/reference/alerts.md#scalwsfleetstuck
        summary: No proxy of fleet {{ $labels.fleet }} is applying changes.
      expr: sum by (fleet) (scalws_controller_agents{state=~"current|not_live"}) / sum
        by (fleet) (scalws_controller_agents) == 0
      for: 2m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsNoLeader
      annotations:
        description: Proxies keep their last configuration and new ones stay unready.
          Run `scalwsctl check`.
        runbook_url: docs/reference/alerts.md#scalwsnoleader
        summary: No controller is the leader, or the leader is not scraped.
      expr: (sum by (namespace) (scalws_controller_leader) or 0 * sum by (namespace) (max_over_time(scalws_controller_leader[1h]))
        or absent(sum(max_over_time(scalws_controller_leader[1h]))) - 1) == 0
      for: 2m
      labels:
        severity: critical
    - alert: ScalwsUpdatesPaused
      annotations:
        description: If the deletion is intended, run `scalwsctl confirm`.
        runbook_url: docs/reference/alerts.md#scalwsupdatespaused
        summary: The controller detected a mass deletion and paused updates.
      expr: max(scalws_controller_updates_paused and scalws_controller_leader == 1) >
        0
      for: 2m
      labels:
        severity: critical
    - alert: ScalwsDeletionUnconfirmed
      annotations:
        description: The routes stay until you restore it or run `scalwsctl confirm`.
        runbook_url: docs/reference/alerts.md#scalwsdeletionunconfirmed
        summary: A class or CRD that most routes depend on was deleted.
      expr: max(scalws_controller_deletions_unconfirmed and scalws_controller_leader ==
        1) > 0
      for: 2m
      labels:
        severity: warning
    - alert: ScalwsRolloutStalled
      annotations:
        description: Its proxies keep the last good settings. Run `scalwsctl status` for
          the cause.
        runbook_url: docs/reference/alerts.md#scalwsrolloutstalled
        summary: Fleet {{ $labels.fleet }} does not serve the settings of its ProxyFleet
          ({{ $labels.reason }}).
      expr: max by (fleet, reason) (scalws_controller_rollout_stalled and ignoring (fleet,
        reason) scalws_controller_leader == 1) > 0
      for: 1m
      labels:
        severity: warning
    - alert: ScalwsBudgetNearlyFull
      annotations:
        description: Objects beyond it return 503. Run `scalwsctl check`.
        runbook_url: docs/reference/alerts.md#scalwsbudgetnearlyfull
        summary: '{{ with $labels.object_namespace }}Namespace {{ . }} in fleet{{ else
          }}Fleet{{ end }} {{ $labels.fleet }} is at {{ $value | humanizePercentage }}
          of its budget.'
      expr: max by (fleet, object_namespace) (scalws_controller_budget_used_ratio) >=
        0.8
      for: 5m
      labels:
        severity: warning
    - alert: ScalwsHostTakenOver
      annotations:
        description: The host's requests now go to the new namespace. Run `scalwsctl hosts`.
        runbook_url: docs/reference/alerts.md#scalwshosttakenover
        summary: A waiting claim has taken a host of fleet {{ $labels.fleet }} from another
          namespace.
      expr: time() - max by (fleet) (scalws_controller_host_takeover_timestamp_seconds)
        < 3600
      labels:
        severity: warning
    - alert: ScalwsWatchFailing
      annotations:
        description: It does not see their changes. Run `scalwsctl check`.
        runbook_url: docs/reference/alerts.md#scalwswatchfailing
        summary: A controller cannot watch objects of kind {{ $labels.kind }}.
      expr: max by (kind) (scalws_controller_watches{state=~"waiting|listing"}) > 0
      for: 5m
      labels:
        severity: warning
    - alert: ScalwsStatusBehind
      annotations:
        description: Object status may be stale; traffic is not affected. Run `scalwsctl
          check`.
        runbook_url: docs/reference/alerts.md#scalwsstatusbehind
        summary: The status and Event write queue has not drained for 30 minutes.
      expr: max(scalws_controller_status_queue_depth) > 0
      for: 30m
      labels:
        severity: warning
    - alert: ScalwsCertificateExpiring
      annotations:
        description: Pushes stop when it expires. Check that pod's log.
        runbook_url: docs/reference/alerts.md#scalwscertificateexpiring
        summary: The certificate of {{ or $labels.pod $labels.instance }} was not renewed.
      expr: |-
        min by (fleet, namespace, pod, instance) (
          scalws_controller_certificate_expiration_timestamp_seconds > 0 or scalws_agent_certificate_expiration_timestamp_seconds > 0
        ) - time() < 14400
      for: 5m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsCAExpiring
      annotations:
        description: All pushes stop when it expires. Check the leader's log.
        runbook_url: docs/reference/alerts.md#scalwscaexpiring
        summary: The CA that signs agent certificates was not rotated.
      expr: min(scalws_controller_ca_expiration_timestamp_seconds > 0) - time() < 1209600
      for: 5m
      labels:
        severity: warning
    - alert: ScalwsHostCertificateExpiring
      annotations:
        description: Renew them. `scalwsctl why` on an Ingress or Gateway names its Secrets.
        runbook_url: docs/reference/alerts.md#scalwshostcertificateexpiring
        summary: Namespace {{ $labels.object_namespace }} has {{ $labels.state }} certificates
          in use.
      expr: max by (object_namespace, state) (scalws_controller_namespace_tls_certificates{state!="valid"})
        > 0
      for: 5m
      labels:
        severity: warning
    - alert: ScalwsRenewalFailing
      annotations:
        description: Their current certificates are served until they expire. Run `scalwsctl
          why` on the Ingress or Gateway.
        runbook_url: docs/reference/alerts.md#scalwsrenewalfailing
        summary: ACME renewal is failing for {{ $value }} host(s) of namespace {{ $labels.object_namespace
          }}.
      expr: max by (object_namespace) (scalws_controller_namespace_failing_renewals) >
        0
      for: 1h
      labels:
        severity: warning
    - alert: ScalwsRouteErrors
      annotations:
        description: This includes backend and gRPC errors. Run `scalwsctl why` on it.
        runbook_url: docs/reference/alerts.md#scalwsrouteerrors
        summary: '{{ $labels.route_kind }} {{ $labels.route_namespace }}/{{ $labels.route_name
          }} fails {{ $value | humanizePercentage }} of requests.'
      expr: |-
        sum by (fleet, route_kind, route_namespace, route_name) (
          rate(scalwsd_route_requests_total{code=~"5.."}[5m])
          or rate(scalwsd_route_grpc_calls_total{code="2xx",grpc_status=~"UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS"}[5m])
        ) / (sum by (fleet, route_kind, route_namespace, route_name) (rate(scalwsd_route_requests_total[5m])) >= 0.1) > 0.05
      for: 10m
      labels:
        severity: warning
    - alert: ScalwsObjectRefused
      annotations:
        description: It is not served. Run `scalwsctl why` on it.
        runbook_url: docs/reference/alerts.md#scalwsobjectrefused
        summary: '{{ $labels.object_kind }} {{ with $labels.object_namespace }}{{ . }}/{{
          end }}{{ $labels.object_name }} is refused.'
      expr: max by (object_kind, object_namespace, object_name) (scalws_controller_object_refused)
        > 0
      for: 5m
      labels:
        severity: warning
    - alert: ScalwsEndpointsStale
      annotations:
        description: It may use cluster IPs, which ends session affinity. Run `scalwsctl
          check`.
        runbook_url: docs/reference/alerts.md#scalwsendpointsstale
        summary: Proxy {{ $labels.pod }} of fleet {{ $labels.fleet }} has had no current
          endpoints for over a minute.
      expr: max by (fleet, pod) (scalwsd_endpoints_stale_seconds) > 60
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsProxyNearlyFull
      annotations:
        description: Beyond it, requests are refused and connections closed. Add proxies
          or memory.
        runbook_url: docs/reference/alerts.md#scalwsproxynearlyfull
        summary: A proxy of fleet {{ $labels.fleet }} uses {{ $value | humanizePercentage
          }} of its traffic budget ({{ $labels.resource }}).
      expr: max by (fleet, resource) (scalwsd_budget_used / scalwsd_budget_limit) >= 0.8
      for: 5m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsProxyOverloaded
      annotations:
        description: Look for a stuck backend or a heavy client, or add proxies.
        runbook_url: docs/reference/alerts.md#scalwsproxyoverloaded
        summary: Fleet {{ $labels.fleet }} refuses work ({{ $labels.reason }}).
      expr: |-
        sum by (fleet, reason, route_namespace) (
          rate(scalwsd_overload_refusals_total[5m])
          or rate(scalwsd_route_local_responses_total{reason=~"basic_busy|regex_budget"}[5m]) > 0
          or on (fleet, pod, reason) rate(scalwsd_local_responses_total{reason=~"basic_busy|regex_budget"}[5m])
        ) > 0
      for: 10m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
    - alert: ScalwsRateLimitStoreUnavailable
      annotations:
        description: Its rate limit store is slow, down or not configured. Read the log
          of a proxy.
        runbook_url: docs/reference/alerts.md#scalwsratelimitstoreunavailable
        summary: Fleet {{ $labels.fleet }} counts fleet-wide rate limits per proxy.
      expr: |-
        sum by (fleet) (rate(scalwsd_rate_limit_store_fallbacks_total[5m]))
        / clamp_min(sum by (fleet) (rate(scalwsd_rate_limit_store_checks_total[5m])), 0.001) > 0.05
      for: 5m
      labels:
        object_namespace: '{{ if match "/gateway_" $labels.fleet }}{{ reReplaceAll "/.*"
          "" $labels.fleet }}{{ end }}'
        severity: warning
---
# Source: scalws/templates/fleet.yaml
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata:
  name: edge
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  workload: {kind: Deployment, name: scalws-edge}
  serviceName: scalws-edge
  rollout: {"strategy":"Immediate"}
  listeners:
  - {name: http, port: 8080, protocol: HTTP}
  - {name: https, port: 8443, protocol: HTTPS}
  extraPorts:
  - containerPort: 18080
    port: 8080
    protocol: HTTP
  - port: 9443
    protocol: HTTPS
  - port: 853
    protocol: TLS
  - port: 53
    protocol: TCP
  - port: 53
    protocol: UDP
  settings:
    forwarded:
      trustedProxies:
      - 10.0.0.0/24
    ingress:
      defaults:
        proxyBodySizeBytes: 67108864
        sslRedirect: false
    publicPorts:
      http: 80
      https: 30443
    tenancy:
      crossNamespacePaths: true
---
# Source: scalws/templates/gateway-fleets.yaml
apiVersion: scalws.io/v1alpha1
kind: ProxyFleetTemplate
metadata:
  name: scalws-per-gateway
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  replicas: 2
  strategy:
    rollingUpdate:
      maxSurge: 2
  podDisruptionBudget:
    minAvailable: 1
  autoscaling:
    minReplicas: 2
    maxReplicas: 6
    metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 70}
    - pods:
        metric:
          name: requests
        target:
          averageValue: 1000
          type: AverageValue
      type: Pods
    behavior:
      scaleDown:
        stabilizationWindowSeconds: 600
  service:
    annotations:
      example.com/scheme: internal
    externalTrafficPolicy: Local
    ipFamilyPolicy: PreferDualStack
    labels:
      exposure: internal
    loadBalancerClass: example.com/balancer
    loadBalancerSourceRanges:
    - 10.0.0.0/8
    type: LoadBalancer
  internalService:
    annotations:
      example.com/network: private
      note: private
    externalTrafficPolicy: Local
    ipFamilyPolicy: PreferDualStack
    labels:
      pool: private
    loadBalancerClass: example.com/private
    loadBalancerSourceRanges:
    - 10.1.0.0/16
    type: LoadBalancer
  limits:
    addresses:
    - 198.51.100.0/24
    annotations:
    - note
    gateways: 50
    gatewaysPerNamespace: 100
    labels:
    - team
    - example.com/*
    namespaces:
    - shop
    - blog
    replicas: 10
    serviceTypes:
    - ClusterIP
  settings:
    forwarded:
      trustedProxies:
      - 10.0.0.0/24
  pod:
    metadata:
      labels:
        app.kubernetes.io/name: scalws
        app.kubernetes.io/instance: scalws
        app.kubernetes.io/version: "0.3.0"
        app.kubernetes.io/managed-by: Helm
        example.com/owner: platform
        app.kubernetes.io/component: gateway-proxy
        tier: edge
      annotations:
        example.com/scrape: "true"
    spec:
      automountServiceAccountToken: false
      # The drain delay, the drain timeout and a margin.
      terminationGracePeriodSeconds: 50
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: edge
                operator: Exists
                values: []
            weight: 1
      dnsConfig:
        options:
        - name: ndots
          value: "2"
      imagePullSecrets:
      - name: pull
      initContainers:
      - image: prepare:1
        name: prepare
        resources:
          limits:
            cpu: 1
          requests:
            cpu: 0.5
            memory: 1024Mi
      - image: wait:latest
        name: wait
      nodeSelector:
        node-role.kubernetes.io/tenant: ""
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
        sysctls:
        - name: net.ipv4.ip_unprivileged_port_start
          value: "0"
      tolerations:
      - effect: ""
        key: dedicated
        operator: Exists
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
      - name: scalwsd
        image: registry.example.com/scalws/scalws-proxy:0.1.0
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/scalwsd]
        args:
        - run
        - --volume=/run/scalws
        - --admin=/run/scalws/admin.sock
        - --drain-delay=10s
        - --drain-timeout=30s
        - --buffer-dir=/var/cache/scalws
        - --buffer-size-mib=4096
        - --service-fallback
        - --probe-port=9447
        - --access-log=stdout
        - --log=json
        - --route-metrics-limit=1000
        env:
        # For topology hints. Kubernetes 1.35 and later copy the zone label from the node; without it the value is empty.
        - name: SCALWS_NODE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: SCALWS_ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        - name: SCALWS_LOG
          value: warn
        - name: EMPTY
          value: ""
        - name: CPUS
          valueFrom:
            resourceFieldRef:
              resource: limits.cpu
        - name: KEY
          valueFrom:
            secretKeyRef:
              key: key
              name: settings
              optional: false
        - name: SCALWS_ROUTE_METRICS_LIMIT
          value: "0"
        - name: OTEL_EXPORTER_OTLP_CERTIFICATE
          value: /etc/scalws/tracing/ca.crt
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: https://collector.monitoring:4317
        - name: OTEL_EXPORTER_OTLP_PROTOCOL
          value: grpc
        - name: OTEL_RESOURCE_ATTRIBUTES
          value: deployment.environment.name=east%2C%20west
        - name: OTEL_SERVICE_NAME
          value: edge
        - name: OTEL_TRACES_SAMPLER
          value: parentbased_traceidratio
        - name: OTEL_TRACES_SAMPLER_ARG
          value: "0.5"
        livenessProbe:
          failureThreshold: 4
          httpGet:
            path: /healthz
            port: 9447
          initialDelaySeconds: 4
          periodSeconds: 2
          terminationGracePeriodSeconds: 1
          timeoutSeconds: 2
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /servingz
            port: 9447
          periodSeconds: 1
          timeoutSeconds: 2
        startupProbe:
          httpGet:
            port: 9447
          initialDelaySeconds: 0
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            ephemeral-storage: 4224Mi
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: volume, mountPath: /run/scalws}
        - {name: request-buffer, mountPath: /var/cache/scalws}
        - mountPath: /etc/ssl/certs
          name: roots
          readOnly: false
        - mountPath: /etc/scalws/tracing
          name: tracing
          readOnly: true
      - name: agent
        image: registry.example.com/scalws/scalws-proxy:0.1.0
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/scalws-agent]
        args:
        - --controller=scalws-agents.scalws-system.svc
        - --ca-file=/etc/scalws/ca-bundle/ca.crt
        - --token=/var/run/secrets/scalws.io/token
        - --volume=/run/scalws
        - --admin=/run/scalws/admin.sock
        - --auto-restart
        - --metrics-listen=[::]:9446
        - --name=$(POD_NAME)
        - --log=json
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: SCALWS_LOG
          value: warn
        - name: SCALWS_HANG_TIMEOUT_SECONDS
          value: "20"
        ports:
        - {name: metrics, containerPort: 9446}
        livenessProbe:
          failureThreshold: 12
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 10
          terminationGracePeriodSeconds: 1
        # Keep applying endpoint changes during the drain delay.
        lifecycle: {preStop: {sleep: {seconds: 10}}}
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: volume, mountPath: /run/scalws}
        - {name: ca-bundle, mountPath: /etc/scalws/ca-bundle, readOnly: true}
        - {name: token, mountPath: /var/run/secrets/scalws.io, readOnly: true}
      - image: registry.example.com:5000/shipper
        name: shipper
        ports:
        - containerPort: 2020
        readinessProbe:
          grpc:
            port: 2020
      volumes:
      # Memory-backed, because it holds private keys.
      - {name: volume, emptyDir: {medium: Memory, sizeLimit: 1024Mi}}
      # The kubelet evicts a pod that exceeds the limit, so it is above what scalwsd uses.
      - {name: request-buffer, emptyDir: {sizeLimit: 4160Mi}}
      # Created by the leader. Pods wait until it exists.
      - {name: ca-bundle, configMap: {name: scalws-ca-bundle}}
      - name: token
        projected:
          sources:
          - serviceAccountToken: {audience: scalws.io/agent, expirationSeconds: 3600, path: token}
      - configMap:
          name: roots
        name: roots
      - name: settings
        secret:
          secretName: settings
      - downwardAPI:
          items:
          - fieldRef:
              fieldPath: metadata.labels
            path: labels
        name: labels
      - emptyDir: {}
        name: scratch
      - name: tracing
        projected:
          sources:
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: collector-ca
              optional: true
---
# Source: scalws/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: scalws-controller
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
  endpoints:
  - port: metrics
    interval: 15s
    metricRelabelings:
    - action: drop
      regex: process_.*
      sourceLabels:
      - __name__
    relabelings:
    - action: replace
      replacement: east
      targetLabel: cluster
    scrapeTimeout: 5s
---
# Source: scalws/templates/acme.yaml
# Restricts that Role to the controllers' own Secrets, even if their token is stolen or the namespace is shared by mistake.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: scalws-system-scalws-acme
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [secrets], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:scalws-system:scalws-controller"
  - name: store
    expression: request.namespace == "certificates"
  validations:
  # Kubernetes would fill a Secret of type service-account-token with the token of any account in the namespace.
  - message: a Secret in the ACME store must have the type Opaque and the label scalws.io/acme
    expression: >-
      [object, oldObject].all(secret, secret == null || secret.type == "Opaque" && "scalws.io/acme" in secret.metadata.?labels.orValue({}))
---
# Source: scalws/templates/admission-policy.yaml
# Restricts the controllers to the objects that they create for Gateways, even if their token is stolen. In general, a field must have
# the value from this chart or stay unchanged, so that the controllers can still update an object that others have edited.
# The policy has no paramKind: if that CRD were missing, the API server would deny these writes to every user.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: scalws-system-scalws-per-gateway
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps, secrets, serviceaccounts], scope: "*"}
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [services], scope: "*"}
    - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [deployments], scope: "*"}
    - {apiGroups: [autoscaling], apiVersions: [v2], operations: [CREATE, UPDATE, DELETE], resources: [horizontalpodautoscalers], scope: "*"}
    - {apiGroups: [policy], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [poddisruptionbudgets], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:scalws-system:scalws-controller"
  # The dates of edited claims belong to no Gateway.
  - name: not-claims
    expression: request.kind.kind != "ConfigMap" || request.namespace != "scalws-system" || request.name != "scalws-claims"
  # The ACME store has its own policy.
  - name: not-acme
    expression: request.kind.kind != "Secret" || request.namespace != "certificates"
  variables:
  - {name: kind, expression: request.kind.kind}
  # A deletion is checked like an update that changes nothing.
  - {name: new, expression: 'request.operation == "DELETE" ? dyn(oldObject) : dyn(object)'}
  - {name: old, expression: 'request.operation == "CREATE" ? dyn({}) : dyn(oldObject)'}
  - name: isInternal
    expression: variables.kind == "Service" && variables.new.metadata.name.endsWith("-internal")
  # Without that suffix.
  - name: name
    expression: >-
      string(variables.new.metadata.name).substring(0, size(variables.new.metadata.name) - (variables.isInternal ? 9 : 0))
  - {name: selector, expression: '{"scalws.io/gateway-fleet": variables.name}'}
  - name: isBundle
    expression: variables.kind == "ConfigMap" && variables.name == "scalws-ca-bundle"
  # The metadata of the object and of its pods, each as [new, old].
  - name: metadata
    expression: >-
      [[variables.new.metadata, variables.old.?metadata.orValue({})], [variables.new.?spec.?template.?metadata.orValue({}),
      variables.old.?spec.?template.?metadata.orValue({})]]
  - name: labels
    expression: >-
      {"app.kubernetes.io/component": dyn("gateway-proxy"), "app.kubernetes.io/instance": dyn("scalws"), "app.kubernetes.io/managed-by": dyn("scalws-controller"), "app.kubernetes.io/name": dyn("scalws"), "app.kubernetes.io/version": dyn("0.3.0"), "example.com/owner": dyn("platform"), "scalws.io/gateway-fleet": dyn(variables.name), "tier": dyn("edge")}
  - name: serviceAnnotations
    expression: >-
      variables.isInternal ? dyn({"example.com/network": dyn("private"), "note": dyn("private")}) :
        dyn({"example.com/scheme": dyn("internal")})
  - name: serviceLabels
    expression: >-
      variables.isInternal ? dyn({"pool": dyn("private")}) :
        dyn({"exposure": dyn("internal")})
  - name: sourceRanges
    expression: >-
      variables.isInternal ? dyn(["10.1.0.0/16"]) :
        dyn(["10.0.0.0/8"])
  - {name: class, expression: 'string(variables.new.?spec.?loadBalancerClass.orValue(""))'}
  # The keys that GKE's webhooks add. Any other value of cloud.google.com/neg could name the endpoint group of another load balancer.
  - name: platformAnnotations
    expression: >-
      variables.kind == "Deployment" ? ["autopilot.gke.io/resource-adjustment", "autopilot.gke.io/warden-version"] :
      variables.kind == "Service" &&
        string(variables.new.metadata.?annotations[?"cloud.google.com/neg"].orValue("")).replace(" ", "") == '{"ingress":true}' ?
        ["cloud.google.com/neg"] : []
  - name: podAnnotations
    expression: >-
      {"example.com/scrape": dyn("true")}
  - name: pod
    expression: >-
      {
      "affinity": dyn({"nodeAffinity": dyn({"preferredDuringSchedulingIgnoredDuringExecution": dyn([dyn({"preference": dyn({"matchExpressions": dyn([dyn({"key": dyn("edge"), "operator": dyn("Exists")})])}), "weight": dyn(1)})])})}),
      "automountServiceAccountToken": dyn(false),
      "dnsConfig": dyn({"options": dyn([dyn({"name": dyn("ndots"), "value": dyn("2")})])}),
      "dnsPolicy": dyn("ClusterFirst"),
      "imagePullSecrets": dyn([dyn({"name": dyn("pull")})]),
      "initContainers": dyn([dyn({"image": dyn("prepare:1"), "imagePullPolicy": dyn("IfNotPresent"), "name": dyn("prepare"), "resources": dyn({"limits": dyn({"cpu": dyn("1")}), "requests": dyn({"cpu": dyn("500m"), "memory": dyn("1Gi")})}), "terminationMessagePath": dyn("/dev/termination-log"), "terminationMessagePolicy": dyn("File")}), dyn({"image": dyn("wait:latest"), "imagePullPolicy": dyn("Always"), "name": dyn("wait"), "resources": dyn({}), "terminationMessagePath": dyn("/dev/termination-log"), "terminationMessagePolicy": dyn("File")})]),
      "nodeSelector": dyn({"node-role.kubernetes.io/tenant": dyn("")}),
      "priorityClassName": dyn("system-cluster-critical"),
      "restartPolicy": dyn("Always"),
      "schedulerName": dyn("default-scheduler"),
      "securityContext": dyn({"runAsNonRoot": dyn(true), "seccompProfile": dyn({"type": dyn("RuntimeDefault")}), "sysctls": dyn([dyn({"name": dyn("net.ipv4.ip_unprivileged_port_start"), "value": dyn("0")})])}),
      "serviceAccount": dyn(variables.name),
      "serviceAccountName": dyn(variables.name),
      "terminationGracePeriodSeconds": dyn(50),
      "tolerations": dyn([dyn({"key": dyn("dedicated"), "operator": dyn("Exists")})]),
      "topologySpreadConstraints": dyn([dyn({"labelSelector": dyn({"matchLabels": dyn({"scalws.io/gateway-fleet": dyn(variables.name)})}), "maxSkew": dyn(1), "topologyKey": dyn("kubernetes.io/hostname"), "whenUnsatisfiable": dyn("ScheduleAnyway")}), dyn({"labelSelector": dyn({"matchLabels": dyn({"scalws.io/gateway-fleet": dyn(variables.name)})}), "maxSkew": dyn(1), "topologyKey": dyn("topology.kubernetes.io/zone"), "whenUnsatisfiable": dyn("ScheduleAnyway")})]),
      "volumes": dyn([dyn({"emptyDir": dyn({"medium": dyn("Memory"), "sizeLimit": dyn("1Gi")}), "name": dyn("volume")}), dyn({"emptyDir": dyn({"sizeLimit": dyn("4160Mi")}), "name": dyn("request-buffer")}), dyn({"configMap": dyn({"defaultMode": dyn(420), "name": dyn(variables.name)}), "name": dyn("ca-bundle")}), dyn({"name": dyn("token"), "projected": dyn({"defaultMode": dyn(420), "sources": dyn([dyn({"serviceAccountToken": dyn({"audience": dyn("scalws.io/agent"), "expirationSeconds": dyn(3600), "path": dyn("token")})})])})}), dyn({"configMap": dyn({"defaultMode": dyn(420), "name": dyn("roots")}), "name": dyn("roots")}), dyn({"name": dyn("settings"), "secret": dyn({"defaultMode": dyn(420), "secretName": dyn("settings")})}), dyn({"downwardAPI": dyn({"defaultMode": dyn(420), "items": dyn([dyn({"fieldRef": dyn({"apiVersion": dyn("v1"), "fieldPath": dyn("metadata.labels")}), "path": dyn("labels")})])}), "name": dyn("labels")}), dyn({"emptyDir": dyn({}), "name": dyn("scratch")}), dyn({"name": dyn("tracing"), "projected": dyn({"defaultMode": dyn(420), "sources": dyn([dyn({"configMap": dyn({"items": dyn([dyn({"key": dyn("ca.crt"), "path": dyn("ca.crt")})]), "name": dyn("collector-ca"), "optional": dyn(true)})})])})})]),}
  - name: containers
    expression: >-
      {
      "scalwsd": {
        "args": dyn([dyn("run"), dyn("--volume=/run/scalws"), dyn("--admin=/run/scalws/admin.sock"), dyn("--drain-delay=10s"), dyn("--drain-timeout=30s"), dyn("--buffer-dir=/var/cache/scalws"), dyn("--buffer-size-mib=4096"), dyn("--service-fallback"), dyn("--probe-port=9447"), dyn("--access-log=stdout"), dyn("--log=json"), dyn("--route-metrics-limit=1000")]),
        "command": dyn([dyn("/usr/local/bin/scalwsd")]),
        "env": dyn([dyn({"name": dyn("SCALWS_NODE"), "valueFrom": dyn({"fieldRef": dyn({"apiVersion": dyn("v1"), "fieldPath": dyn("spec.nodeName")})})}), dyn({"name": dyn("SCALWS_ZONE"), "valueFrom": dyn({"fieldRef": dyn({"apiVersion": dyn("v1"), "fieldPath": dyn("metadata.labels['topology.kubernetes.io/zone']")})})}), dyn({"name": dyn("SCALWS_LOG"), "value": dyn("warn")}), dyn({"name": dyn("EMPTY")}), dyn({"name": dyn("CPUS"), "valueFrom": dyn({"resourceFieldRef": dyn({"divisor": dyn("0"), "resource": dyn("limits.cpu")})})}), dyn({"name": dyn("KEY"), "valueFrom": dyn({"secretKeyRef": dyn({"key": dyn("key"), "name": dyn("settings"), "optional": dyn(false)})})}), dyn({"name": dyn("SCALWS_ROUTE_METRICS_LIMIT"), "value": dyn("0")}), dyn({"name": dyn("OTEL_EXPORTER_OTLP_CERTIFICATE"), "value": dyn("/etc/scalws/tracing/ca.crt")}), dyn({"name": dyn("OTEL_EXPORTER_OTLP_ENDPOINT"), "value": dyn("https://collector.monitoring:4317")}), dyn({"name": dyn("OTEL_EXPORTER_OTLP_PROTOCOL"), "value": dyn("grpc")}), dyn({"name": dyn("OTEL_RESOURCE_ATTRIBUTES"), "value": dyn("deployment.environment.name=east%2C%20west")}), dyn({"name": dyn("OTEL_SERVICE_NAME"), "value": dyn("edge")}), dyn({"name": dyn("OTEL_TRACES_SAMPLER"), "value": dyn("parentbased_traceidratio")}), dyn({"name": dyn("OTEL_TRACES_SAMPLER_ARG"), "value": dyn("0.5")})]),
        "image": dyn("registry.example.com/scalws/scalws-proxy:0.1.0"),
        "imagePullPolicy": dyn("IfNotPresent"),
        "livenessProbe": dyn({"failureThreshold": dyn(4), "httpGet": dyn({"path": dyn("/healthz"), "port": dyn(9447), "scheme": dyn("HTTP")}), "initialDelaySeconds": dyn(4), "periodSeconds": dyn(2), "successThreshold": dyn(1), "terminationGracePeriodSeconds": dyn(1), "timeoutSeconds": dyn(2)}),
        "name": dyn("scalwsd"),
        "readinessProbe": dyn({"failureThreshold": dyn(2), "httpGet": dyn({"path": dyn("/servingz"), "port": dyn(9447), "scheme": dyn("HTTP")}), "periodSeconds": dyn(1), "successThreshold": dyn(1), "timeoutSeconds": dyn(2)}),
        "securityContext": dyn({"allowPrivilegeEscalation": dyn(false), "capabilities": dyn({"drop": dyn([dyn("ALL")])}), "readOnlyRootFilesystem": dyn(true)}),
        "startupProbe": dyn({"failureThreshold": dyn(3), "httpGet": dyn({"path": dyn("/"), "port": dyn(9447), "scheme": dyn("HTTP")}), "periodSeconds": dyn(10), "successThreshold": dyn(1), "timeoutSeconds": dyn(1)}),
        "terminationMessagePath": dyn("/dev/termination-log"),
        "terminationMessagePolicy": dyn("File"),
        "volumeMounts": dyn([dyn({"mountPath": dyn("/run/scalws"), "name": dyn("volume")}), dyn({"mountPath": dyn("/var/cache/scalws"), "name": dyn("request-buffer")}), dyn({"mountPath": dyn("/etc/ssl/certs"), "name": dyn("roots")}), dyn({"mountPath": dyn("/etc/scalws/tracing"), "name": dyn("tracing"), "readOnly": dyn(true)})]),},
      "agent": {
        "args": dyn([dyn("--controller=scalws-agents.scalws-system.svc"), dyn("--ca-file=/etc/scalws/ca-bundle/ca.crt"), dyn("--token=/var/run/secrets/scalws.io/token"), dyn("--volume=/run/scalws"), dyn("--admin=/run/scalws/admin.sock"), dyn("--auto-restart"), dyn("--metrics-listen=[::]:9446"), dyn("--name=$(POD_NAME)"), dyn("--log=json")]),
        "command": dyn([dyn("/usr/local/bin/scalws-agent")]),
        "env": dyn([dyn({"name": dyn("POD_NAME"), "valueFrom": dyn({"fieldRef": dyn({"apiVersion": dyn("v1"), "fieldPath": dyn("metadata.name")})})}), dyn({"name": dyn("SCALWS_LOG"), "value": dyn("warn")}), dyn({"name": dyn("SCALWS_HANG_TIMEOUT_SECONDS"), "value": dyn("20")})]),
        "image": dyn("registry.example.com/scalws/scalws-proxy:0.1.0"),
        "imagePullPolicy": dyn("IfNotPresent"),
        "lifecycle": dyn({"preStop": dyn({"sleep": dyn({"seconds": dyn(10)})})}),
        "livenessProbe": dyn({"failureThreshold": dyn(12), "httpGet": dyn({"path": dyn("/healthz"), "port": dyn("metrics"), "scheme": dyn("HTTP")}), "periodSeconds": dyn(10), "successThreshold": dyn(1), "terminationGracePeriodSeconds": dyn(1), "timeoutSeconds": dyn(1)}),
        "name": dyn("agent"),
        "ports": dyn([dyn({"containerPort": dyn(9446), "name": dyn("metrics"), "protocol": dyn("TCP")})]),
        "securityContext": dyn({"allowPrivilegeEscalation": dyn(false), "capabilities": dyn({"drop": dyn([dyn("ALL")])}), "readOnlyRootFilesystem": dyn(true)}),
        "terminationMessagePath": dyn("/dev/termination-log"),
        "terminationMessagePolicy": dyn("File"),
        "volumeMounts": dyn([dyn({"mountPath": dyn("/run/scalws"), "name": dyn("volume")}), dyn({"mountPath": dyn("/etc/scalws/ca-bundle"), "name": dyn("ca-bundle"), "readOnly": dyn(true)}), dyn({"mountPath": dyn("/var/run/secrets/scalws.io"), "name": dyn("token"), "readOnly": dyn(true)})]),},
      "shipper": {
        "image": dyn("registry.example.com:5000/shipper"),
        "imagePullPolicy": dyn("Always"),
        "name": dyn("shipper"),
        "ports": dyn([dyn({"containerPort": dyn(2020), "protocol": dyn("TCP")})]),
        "readinessProbe": dyn({"failureThreshold": dyn(3), "grpc": dyn({"port": dyn(2020), "service": dyn("")}), "periodSeconds": dyn(10), "successThreshold": dyn(1), "timeoutSeconds": dyn(1)}),
        "terminationMessagePath": dyn("/dev/termination-log"),
        "terminationMessagePolicy": dyn("File"),},}
  # The pod and each container, as [new, old, expected, the field that is exempt].
  - name: podParts
    expression: >-
      [[dyn(variables.new.spec.template.spec), dyn(variables.old.?spec.?template.?spec.orValue(variables.pod)), dyn(variables.pod), dyn("containers")]] +
      variables.new.spec.template.spec.containers.map(container, [
        dyn(container),
        dyn((variables.old.?spec.?template.?spec.?containers.orValue([]).filter(old, old.name == container.name))[?0]
          .orValue(variables.containers[?container.name].orValue({}))),
        dyn(variables.containers[?container.name].orValue({})),
        dyn("resources")])
  # Unknown fields are included, so a new Kubernetes feature is denied by default.
  - name: forbiddenFields
    expression: >-
      variables.podParts.map(part, (part[0].map(key, key) + part[2].filter(key, !(key in part[0])))
        .filter(key, key != part[3] && part[0][?key] != part[1][?key] && part[0][?key] != part[2][?key]).join(" ")).filter(keys, keys != "")
  - name: forbiddenLabels
    expression: >-
      variables.metadata.map(pair, pair[0].?labels.orValue({}).filter(key, !(
        pair[0].labels[?key] == pair[1].?labels[?key] || pair[0].labels[?key] == variables.labels[?key] ||
        variables.kind == "Service" && pair[0].labels[?key] == variables.serviceLabels[?key] ||
        key in ["gateway.networking.k8s.io/gateway-name", "gateway.networking.k8s.io/gateway-class-name"] ||
        !variables.isInternal && !(key in variables.labels) && (key == "team" || key.startsWith("example.com/"))
      )).join(" ")).filter(keys, keys != "")
  - name: forbiddenAnnotations
    expression: >-
      variables.metadata.map(pair, pair[0].?annotations.orValue({}).filter(key, !(
        pair[0].annotations[?key] == pair[1].?annotations[?key] || key.startsWith("scalws.io/") ||
        key in variables.platformAnnotations ||
        variables.kind == "Service" && pair[0].annotations[?key] == variables.serviceAnnotations[?key] ||
        variables.kind == "Deployment" && pair[0].annotations[?key] == variables.podAnnotations[?key] ||
        !variables.isInternal && (key == "note")
      )).join(" ")).filter(keys, keys != "")
  validations:
  # Kubernetes would fill a Secret of type service-account-token with the token of any account in the namespace.
  - message: the only Secrets that the controller may write are its CA and its history
    expression: >-
      variables.kind != "Secret" || request.namespace == "scalws-system" &&
      variables.name in ["scalws-ca", "scalws-history"] &&
      variables.new.type == variables.old.?type.orValue("Opaque")
  - message: the name must be gw-NAME-HASH and the controlling owner must be a Gateway
    expression: >-
      variables.kind == "Secret" || variables.isBundle ||
      variables.name.matches("^gw-([a-z0-9-]*-)?[0-9a-f]{10}$") && (request.operation == "DELETE" ||
        variables.new.metadata.?ownerReferences.orValue([]).exists(owner,
          owner.apiVersion == "gateway.networking.k8s.io/v1" && owner.kind == "Gateway" && owner.?controller.orValue(false)))
  - message: the object was not created by the controller
    expression: >-
      request.operation == "CREATE" || variables.kind == "Secret" || (variables.isBundle ?
        request.namespace == "scalws-system" ||
          variables.old.metadata.?labels[?"app.kubernetes.io/managed-by"].orValue("") == "scalws-controller" :
        variables.old.metadata.?labels[?"scalws.io/gateway-fleet"].orValue("") == variables.name ||
          "scalws.io/applied-digest" in variables.old.metadata.?annotations.orValue({}))
  - message: the only Service that the controller may delete is the internal one
    expression: request.operation != "DELETE" || variables.kind != "Service" || variables.isInternal
  - message: finalizers and owners must not be added or changed
    expression: >-
      variables.metadata.all(pair, pair[0].?finalizers == pair[1].?finalizers) && (request.operation == "CREATE" ?
        size(variables.new.metadata.?ownerReferences.orValue([])) <= 1 :
        variables.new.metadata.?ownerReferences == variables.old.metadata.?ownerReferences)
  - messageExpression: '"these labels are not allowed by gatewayFleets.limits.labels: " + variables.forbiddenLabels.join(" ")'
    expression: size(variables.forbiddenLabels) == 0
  - messageExpression: '"these annotations are not allowed by gatewayFleets.limits.annotations: " + variables.forbiddenAnnotations.join(" ")'
    expression: size(variables.forbiddenAnnotations) == 0
  - messageExpression: '"these fields of the pod differ from the chart: " + variables.forbiddenFields.join(" ")'
    expression: variables.kind != "Deployment" || size(variables.forbiddenFields) == 0
  - message: the selector must match only the pods of this Gateway
    expression: >-
      !(variables.kind in ["Deployment", "PodDisruptionBudget", "Service"]) ||
      variables.new.spec.?selector.orValue({}) == (variables.kind == "Service" ? dyn(variables.selector) : dyn({"matchLabels": variables.selector})) ||
      request.operation != "CREATE" && variables.new.spec.?selector == variables.old.spec.?selector
  - messageExpression: '"the type " + string(variables.new.spec.type) + " is not allowed by gatewayFleets.limits.serviceTypes"'
    expression: >-
      variables.kind != "Service" || variables.isInternal ||
      variables.new.spec.type in [string(variables.old.?spec.?type.orValue(""))] + ["ClusterIP","LoadBalancer"]
  - messageExpression: '"the class " + variables.class + " differs from gatewayFleets.service.loadBalancerClass"'
    expression: >-
      variables.kind != "Service" || variables.isInternal ||
      variables.class in [string(variables.old.?spec.?loadBalancerClass.orValue(""))] + ["","example.com/balancer"]
  # Omitting an annotation, a label or the class could make the load balancer public.
  - messageExpression: >-
      "the internal Service, with the class '" + variables.class + "', differs from gatewayFleets.service.internal"
    expression: >-
      !variables.isInternal || request.operation != "CREATE" &&
        ["annotations", "labels"].all(key, variables.new.metadata[?key] == variables.old.metadata[?key]) &&
        ["type", "loadBalancerClass", "loadBalancerSourceRanges"].all(key, variables.new.spec[?key] == variables.old.spec[?key]) ||
      variables.new.spec.type == "LoadBalancer" &&
        variables.class in ["example.com/private"] &&
        variables.serviceAnnotations.all(key, variables.new.metadata.?annotations[?key] == variables.serviceAnnotations[?key]) &&
        variables.serviceLabels.all(key, key in variables.labels || variables.new.metadata.?labels[?key] == variables.serviceLabels[?key])
  - message: the source ranges differ from those in gatewayFleets.service
    expression: >-
      variables.kind != "Service" || variables.new.spec.type != "LoadBalancer" || size(variables.sourceRanges) == 0 ||
      variables.new.spec.?loadBalancerSourceRanges.orValue([]) == variables.sourceRanges ||
      variables.old.?spec.?type.orValue("") == "LoadBalancer" &&
        variables.new.spec.?loadBalancerSourceRanges == variables.old.spec.?loadBalancerSourceRanges
  # With externalIPs, a Service intercepts the cluster's traffic to any address (CVE-2020-8554).
  - message: an address is not allowed by gatewayFleets.limits.addresses
    expression: >-
      variables.kind != "Service" || variables.new.spec.?externalIPs == variables.old.?spec.?externalIPs && (
        variables.new.spec.?loadBalancerIP.orValue("") in ["", string(variables.old.?spec.?loadBalancerIP.orValue(""))] ||
        !variables.isInternal && cidr("198.51.100.0/24").containsIP(string(variables.new.spec.loadBalancerIP)))
  - message: the autoscaler must target the Deployment of this Gateway, within the replicas of gatewayFleets.autoscaling
    expression: >-
      variables.kind != "HorizontalPodAutoscaler" || request.operation != "CREATE" && variables.new.spec == variables.old.spec ||
      variables.new.spec.scaleTargetRef == dyn({"apiVersion": "apps/v1", "kind": "Deployment", "name": variables.name}) &&
        variables.new.spec.minReplicas >= 2 && variables.new.spec.maxReplicas <= 6
  - message: the ServiceAccount must not mount tokens or name Secrets
    expression: >-
      variables.kind != "ServiceAccount" || !variables.new.?automountServiceAccountToken.orValue(true) &&
      variables.new.?secrets == variables.old.?secrets && variables.new.?imagePullSecrets == variables.old.?imagePullSecrets
  - message: the ConfigMap may hold only ca.crt
    expression: >-
      variables.kind != "ConfigMap" || variables.new.?binaryData == variables.old.?binaryData &&
      variables.new.?data.orValue({}).all(key, key == "ca.crt" || variables.new.data[?key] == variables.old.?data[?key])
---
# Source: scalws/templates/ingress-status-policy.yaml
# Unlike that of a custom resource, the status subresource of an Ingress accepts changes to metadata. Without this policy, a stolen
# token could edit the annotations of any Ingress, or have it deleted through an owner reference.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: scalws-system-scalws-ingress-status
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - {apiGroups: [networking.k8s.io], apiVersions: ["*"], operations: [UPDATE], resources: [ingresses/status], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:scalws-system:scalws-controller"
  validations:
  - message: the controller may change only the status of an Ingress
    expression: >-
      ["labels", "annotations", "finalizers", "ownerReferences"].all(key, dyn(object).metadata[?key] == dyn(oldObject).metadata[?key])
---
# Source: scalws/templates/webhook.yaml
# Otherwise a stolen token could have every write in the cluster sent to its holder, or denied.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: scalws-system-scalws-webhook
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - {apiGroups: [admissionregistration.k8s.io], apiVersions: ["*"], operations: [UPDATE], resources: [validatingwebhookconfigurations], scope: "*"}
  matchConditions:
  - name: controller
    expression: request.userInfo.username == "system:serviceaccount:scalws-system:scalws-controller"
  variables:
  - {name: new, expression: 'dyn(object).?webhooks.orValue([])'}
  - {name: old, expression: 'dyn(oldObject).?webhooks.orValue([])'}
  validations:
  - message: the controller may change only caBundle and service.path
    expression: >-
      ["labels", "annotations", "finalizers", "ownerReferences"].all(key, dyn(object).metadata[?key] == dyn(oldObject).metadata[?key]) &&
      size(variables.new) == size(variables.old) && variables.new.all(new, variables.old.exists(old,
        size(new) == size(old) && new.all(key, key == "clientConfig" || new[?key] == old[?key]) &&
        ["namespace", "name", "port"].all(key, new.clientConfig.?service[?key] == old.clientConfig.?service[?key]) &&
        new.clientConfig.?url == old.clientConfig.?url))
---
# Source: scalws/templates/acme.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: scalws-system-scalws-acme
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  policyName: scalws-system-scalws-acme
  validationActions: [Deny]
---
# Source: scalws/templates/admission-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: scalws-system-scalws-per-gateway
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  policyName: scalws-system-scalws-per-gateway
  validationActions: [Deny]
---
# Source: scalws/templates/ingress-status-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: scalws-system-scalws-ingress-status
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  policyName: scalws-system-scalws-ingress-status
  validationActions: [Deny]
---
# Source: scalws/templates/webhook.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: scalws-system-scalws-webhook
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
spec:
  policyName: scalws-system-scalws-webhook
  validationActions: [Deny]
---
# Source: scalws/templates/webhook.yaml
# caBundle and service.path are left to the controllers, so that applying this object again does not reset them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: scalws-system-scalws-webhook
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    example.com/owner: platform
webhooks:
- name: fleets.validate.scalws.io
  admissionReviewVersions: [v1]
  clientConfig:
    service: {namespace: "scalws-system", name: scalws-webhook, port: 443}
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: 3
  rules:
  - {apiGroups: [scalws.io], apiVersions: [v1alpha1], operations: [CREATE, UPDATE], resources: [proxyfleets, proxyfleettemplates, routepolicies], scope: Namespaced}
  matchConditions:
  # AKS edits every namespaceSelector. If the chart set one, the next server-side apply would conflict.
  - name: watched-namespace
    expression: >-
      request.namespace in ["shop","blog","scalws-system"]
  # An upgrade applies the new settings of a release while its old controllers, which may not know them, still run.
  - name: same-release
    expression: >-
      object.metadata.?labels[?"app.kubernetes.io/name"].orValue("") != "scalws" ||
      object.metadata.?labels[?"app.kubernetes.io/version"].orValue("") == "0.3.0" &&
      (oldObject == null || oldObject.metadata.?labels[?"app.kubernetes.io/version"].orValue("") == "0.3.0")
- name: ingresses.validate.scalws.io
  admissionReviewVersions: [v1]
  clientConfig:
    service: {namespace: "scalws-system", name: scalws-webhook, port: 443}
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: 3
  rules:
  - {apiGroups: [networking.k8s.io], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [ingresses], scope: Namespaced}
  matchConditions:
  # AKS edits every namespaceSelector. If the chart set one, the next server-side apply would conflict.
  - name: watched-namespace
    expression: >-
      request.namespace in ["shop","blog","scalws-system"]
