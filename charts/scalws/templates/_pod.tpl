{{/*
The pod template of a proxy. Takes (dict "root" $ "shared" BOOL). For the fleet of a Gateway, the controller fills in the service
account, the name of the CA bundle and the selectors. admission-policy.yaml requires exactly this pod.
*/}}
{{- define "scalws.pod" -}}
{{- $shared := .shared -}}
{{- with .root -}}
{{- $fleet := deepCopy .Values.fleet -}}
{{- if not $shared -}}
  {{- /* The owner of a Gateway chooses its ports, so its pods never use the node's. */ -}}
  {{- $fleet = omit $fleet "hostNetwork" "hostPort" -}}
  {{- /* The owner also chooses the resources. With the priority of the shared fleet, those pods could preempt any others. */ -}}
  {{- $fleet = omit $fleet "priorityClassName" -}}
  {{- range $key, $value := deepCopy .Values.gatewayFleets.pod }}{{ $_ := set $fleet $key $value }}{{ end -}}
{{- end -}}
{{- if $fleet.hostNetwork -}}
  {{- /* The agent finds the controllers through the cluster's DNS. */ -}}
  {{- $_ := set $fleet "dnsPolicy" ($fleet.dnsPolicy | default "ClusterFirstWithHostNet") -}}
{{- else -}}
  {{- /* Allows ports below 1024 without a capability. This is a safe sysctl, but the node's network does not allow it. */ -}}
  {{- $security := $fleet.podSecurityContext | default dict -}}
  {{- if not (hasKey $security "sysctls") -}}
    {{- $_ := set $security "sysctls" (list (dict "name" "net.ipv4.ip_unprivileged_port_start" "value" "0")) -}}
  {{- end -}}
  {{- $_ := set $fleet "podSecurityContext" $security -}}
{{- end -}}
{{- /* Route metrics name tenants' objects, so they are opt-in where no NetworkPolicy covers the metrics port. */ -}}
{{- $isCovered := and $shared .Values.networkPolicies.enabled (not $fleet.hostNetwork) -}}
{{- if not (or $isCovered (toJson $fleet.extraEnv | contains `"name":"SCALWS_ROUTE_METRICS_LIMIT"`)) -}}
  {{- $_ := set $fleet "extraEnv" (append ($fleet.extraEnv | default list) (dict "name" "SCALWS_ROUTE_METRICS_LIMIT" "value" "0")) -}}
{{- end -}}
{{- include "scalws.addTracing" (list . $fleet ($shared | ternary "proxy" "gateway-proxy")) -}}
{{- /* Users with pods/exec in a Gateway's namespace could read the password, and reset every counter. */ -}}
{{- if $shared }}{{ include "scalws.addRateLimitStore" (list . $fleet) }}{{ end -}}
{{- /* The request covers the buffer volume and the logs. GKE Autopilot makes it the limit, which would otherwise be 1 GiB. */ -}}
{{- $resources := $fleet.resources.scalwsd | default dict -}}
{{- $requests := $resources.requests | default dict -}}
{{- if not (or (hasKey $requests "ephemeral-storage") (hasKey ($resources.limits | default dict) "ephemeral-storage")) -}}
  {{- $_ := set $requests "ephemeral-storage" (printf "%dMi" (add .Values.fleet.requestBufferMiB 128)) -}}
  {{- $_ = set $resources "requests" $requests -}}
{{- end -}}
{{- $image := include "scalws.image" (list . "scalws-proxy" $fleet.image) -}}
metadata:
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $shared | ternary "proxy" "gateway-proxy" }}
    {{- include "scalws.items" (list 4 $fleet.podLabels) }}
  {{- include "scalws.fields" (list 2 (dict "annotations" $fleet.podAnnotations)) }}
spec:
  {{- if $shared }}
  serviceAccountName: {{ include "scalws.proxies" . }}
  {{- end }}
  automountServiceAccountToken: false
  # The drain delay, the drain timeout and a margin.
  terminationGracePeriodSeconds: {{ add .Values.fleet.drain.delaySeconds .Values.fleet.drain.timeoutSeconds 10 }}
  {{- if $fleet.hostNetwork }}
  hostNetwork: true
  {{- end }}
  {{- include "scalws.podFields" (list 2 . $fleet (ternary (include "scalws.proxySelector" .) "" $shared)) }}
  containers:
  - name: scalwsd
    image: {{ $image }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    command: [/usr/local/bin/scalwsd]
    args:
    - run
    - --volume=/run/scalws
    - --admin=/run/scalws/admin.sock
    - --drain-delay={{ .Values.fleet.drain.delaySeconds }}s
    - --drain-timeout={{ .Values.fleet.drain.timeoutSeconds }}s
    - --buffer-dir=/var/cache/scalws
    - --buffer-size-mib={{ int .Values.fleet.requestBufferMiB }}
    {{- if .Values.fleet.serviceFallback }}
    - --service-fallback
    {{- end }}
    - --probe-port=9447
    - --access-log=stdout
    - --log=json
    {{- include "scalws.items" (list 4 $fleet.extraArgs) }}
    env:
    # For topology hints. Kubernetes 1.35 and later copy the zone label from the node; without it the value is empty.
    - name: SCALWS_NODE
      valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
    - name: SCALWS_ZONE
      valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
    {{- include "scalws.env" (list 4 $fleet.logLevel $fleet.extraEnv) }}
    {{- if $shared }}
    ports:
    {{- range $scheme, $port := $fleet.ports }}
    - {name: {{ $scheme }}, containerPort: {{ $port }}{{ if $fleet.hostPort.enabled }}, hostPort: {{ get $fleet.hostPort.ports $scheme }}{{ end }}}
    {{- end }}
    {{- end }}
    {{- include "scalws.fields" (list 4 (pick $fleet "livenessProbe" "readinessProbe" "startupProbe")) }}
    resources: {{- toYaml $resources | nindent 6 }}
    securityContext: {{- toYaml $fleet.containerSecurityContext | nindent 6 }}
    volumeMounts:
    - {name: volume, mountPath: /run/scalws}
    - {name: request-buffer, mountPath: /var/cache/scalws}
    {{- include "scalws.items" (list 4 $fleet.extraVolumeMounts) }}
  - name: agent
    image: {{ $image }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    command: [/usr/local/bin/scalws-agent]
    args:
    - --controller={{ include "scalws.controllers" . }}-agents.{{ include "scalws.controllersNamespace" . }}.svc
    - --ca-file=/etc/scalws/ca-bundle/ca.crt
    - --token=/var/run/secrets/scalws.io/token
    - --volume=/run/scalws
    - --admin=/run/scalws/admin.sock
    - --auto-restart
    - --metrics-listen=[::]:9446
    - --name=$(POD_NAME)
    - --log=json
    {{- include "scalws.items" (list 4 $fleet.agent.extraArgs) }}
    env:
    - name: POD_NAME
      valueFrom: {fieldRef: {fieldPath: metadata.name}}
    {{- include "scalws.env" (list 4 $fleet.logLevel $fleet.agent.extraEnv) }}
    ports:
    - {name: metrics, containerPort: 9446}
    {{- /* scalwsd listens on it, but a client-side merge cannot keep two ports with one number in the same container. */}}
    {{- if and $shared $fleet.hostPort.enabled (hasKey (include "scalws.http3Ports" . | fromJson) (toString $fleet.ports.https)) }}
    - {name: http3, containerPort: {{ $fleet.ports.https }}, hostPort: {{ $fleet.hostPort.ports.https }}, protocol: UDP}
    {{- end }}
    {{- include "scalws.fields" (list 4 (pick $fleet.agent "livenessProbe")) }}
    # Keep applying endpoint changes during the drain delay.
    lifecycle: {preStop: {sleep: {seconds: {{ .Values.fleet.drain.delaySeconds }}}}}
    resources: {{- toYaml $fleet.resources.agent | nindent 6 }}
    securityContext: {{- toYaml $fleet.containerSecurityContext | nindent 6 }}
    volumeMounts:
    - {name: volume, mountPath: /run/scalws}
    - {name: ca-bundle, mountPath: /etc/scalws/ca-bundle, readOnly: true}
    - {name: token, mountPath: /var/run/secrets/scalws.io, readOnly: true}
    {{- include "scalws.items" (list 4 $fleet.agent.extraVolumeMounts) }}
  {{- include "scalws.items" (list 2 $fleet.extraContainers) }}
  volumes:
  # Memory-backed, because it holds private keys.
  - {name: volume, emptyDir: {medium: Memory, sizeLimit: {{ .Values.fleet.volumeSize }}}}
  # The kubelet evicts a pod that exceeds the limit, so it is above what scalwsd uses.
  - {name: request-buffer, emptyDir: {sizeLimit: {{ add .Values.fleet.requestBufferMiB 64 }}Mi}}
  # Created by the leader. Pods wait until it exists.
  - {name: ca-bundle, configMap: {name: {{ include "scalws.controllers" . }}-ca-bundle}}
  - name: token
    projected:
      sources:
      - serviceAccountToken: {audience: scalws.io/agent, expirationSeconds: 3600, path: token}
  {{- include "scalws.items" (list 2 $fleet.extraVolumes) }}
{{- end -}}
{{- end -}}
