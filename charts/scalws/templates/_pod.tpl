{{/*
The pod template of a proxy. Takes (dict "root" $ "shared" BOOL). For the fleet of a Gateway, the controller fills in the service
account, the name of the CA bundle and the selectors. admission-policy.yaml requires exactly this pod.
*/}}
{{- define "scalws.pod" -}}
{{- $shared := .shared -}}
{{- with .root -}}
metadata:
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $shared | ternary "proxy" "gateway-proxy" }}
spec:
  {{- if $shared }}
  serviceAccountName: {{ include "scalws.proxies" . }}
  {{- end }}
  automountServiceAccountToken: false
  # The drain delay, the drain timeout and a margin.
  terminationGracePeriodSeconds: {{ add .Values.fleet.drain.delaySeconds .Values.fleet.drain.timeoutSeconds 10 }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
    # Allows ports below 1024 without a capability. This is a safe sysctl.
    sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
  - name: scalwsd
    image: {{ include "scalws.image" (dict "root" . "name" "scalws-proxy" "tag" .Values.fleet.imageTag) }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    command: [/usr/local/bin/scalwsd]
    args:
    - run
    - --volume=/run/scalws
    - --admin=/run/scalws/admin.sock
    - --drain-timeout={{ .Values.fleet.drain.timeoutSeconds }}s
    - --buffer-dir=/var/cache/scalws
    - --buffer-size-mib={{ int .Values.fleet.requestBufferMiB }}
    {{- if .Values.fleet.serviceFallback }}
    - --service-fallback
    {{- end }}
    - --probe-port=9447
    - --access-log=stdout
    - --log=json
    env:
    # For topology hints. Kubernetes 1.35 and later copy the zone label from the node; without it the value is empty.
    - name: SCALWS_NODE
      valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
    - name: SCALWS_ZONE
      valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
    {{- if $shared }}
    ports:
    - {name: http, containerPort: {{ .Values.fleet.ports.http }}}
    - {name: https, containerPort: {{ .Values.fleet.ports.https }}}
    {{- end }}
    # Ready once the proxy has a configuration and listens. Lagging or losing the agent or the controller never makes it unready.
    readinessProbe: {httpGet: {path: /readyz, port: 9447}, periodSeconds: 1, failureThreshold: 2}
    # The supervisor restarts a hung worker itself, so this covers the supervisor. A hung process cannot drain, hence the short grace period.
    livenessProbe:
      httpGet: {path: /healthz, port: 9447}
      initialDelaySeconds: 4
      periodSeconds: 2
      timeoutSeconds: 2
      failureThreshold: 4
      terminationGracePeriodSeconds: 1
    # Keep serving until load balancers have removed the pod.
    lifecycle: {preStop: {sleep: {seconds: {{ .Values.fleet.drain.delaySeconds }}}}}
    resources: {{- toYaml .Values.fleet.resources.scalwsd | nindent 6 }}
    securityContext: {{- include "scalws.containerSecurity" . | nindent 6 }}
    volumeMounts:
    - {name: volume, mountPath: /run/scalws}
    - {name: request-buffer, mountPath: /var/cache/scalws}
  - name: agent
    image: {{ include "scalws.image" (dict "root" . "name" "scalws-proxy" "tag" .Values.fleet.imageTag) }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    command: [/usr/local/bin/scalws-agent]
    args:
    - --controller={{ include "scalws.controllers" . }}-agents.{{ include "scalws.controllersNamespace" . }}.svc
    - --ca-file=/etc/scalws/ca-bundle/ca.crt
    - --token=/var/run/secrets/scalws.io/token
    - --volume=/run/scalws
    - --admin=/run/scalws/admin.sock
    - --auto-restart
    - --metrics-listen=0.0.0.0:9446
    - --name=$(POD_NAME)
    - --log=json
    env:
    - name: POD_NAME
      valueFrom: {fieldRef: {fieldPath: metadata.name}}
    ports:
    - {name: metrics, containerPort: 9446}
    # A pod is unready while any container is down, so --auto-restart handles hangs and crashes and this is the last resort.
    livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6, terminationGracePeriodSeconds: 1}
    # Keep applying endpoint changes while the proxy drains.
    lifecycle: {preStop: {sleep: {seconds: {{ .Values.fleet.drain.delaySeconds }}}}}
    resources: {{- toYaml .Values.fleet.resources.agent | nindent 6 }}
    securityContext: {{- include "scalws.containerSecurity" . | nindent 6 }}
    volumeMounts:
    - {name: volume, mountPath: /run/scalws}
    - {name: ca-bundle, mountPath: /etc/scalws/ca-bundle, readOnly: true}
    - {name: token, mountPath: /var/run/secrets/scalws.io, readOnly: true}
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
  topologySpreadConstraints:
  {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    {{- if $shared }}
    labelSelector:
      matchLabels: {{- include "scalws.proxySelector" $.root | nindent 8 }}
    {{- end }}
  {{- end }}
  {{- with .Values.fleet.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.fleet.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}
{{- end -}}
