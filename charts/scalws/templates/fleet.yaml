{{- $name := include "scalws.proxies" . -}}
{{- if and .Values.fleet.autoscaling.enabled (ne .Values.fleet.kind "Deployment") -}}
{{- fail "fleet.autoscaling.enabled requires fleet.kind Deployment; a DaemonSet has one proxy on each node" -}}
{{- end -}}
{{- if not (or .Values.controller.ingress .Values.controller.gatewayApi) -}}
{{- fail "controller.ingress and controller.gatewayApi are both false; enable at least one" -}}
{{- end -}}
{{- /* Redirects must use the Service port, not the container port. */ -}}
{{- $ingress := mergeOverwrite (dict "publicPorts" (deepCopy .Values.fleet.service.ports)) (.Values.fleet.ingress | default dict) -}}
{{- /* Maps from each port in use to the value that uses it. */ -}}
{{- $public := dict -}}
{{- $container := dict "9446" "the agent's metrics port" -}}
{{- range $scheme, $port := .Values.fleet.ports -}}
{{- include "scalws.reservePort" (list $container $port (print "fleet.ports." $scheme)) -}}
{{- $_ := set $public (get $ingress.publicPorts $scheme | int | toString) (print "fleet.ingress.publicPorts." $scheme) -}}
{{- $_ := set $public (get $.Values.fleet.service.ports $scheme | int | toString) (print "fleet.service.ports." $scheme) -}}
{{- end -}}
{{- range $index, $extra := .Values.fleet.extraPorts -}}
{{- include "scalws.reservePort" (list $public .port (printf "fleet.extraPorts[%d].port" $index)) -}}
{{- include "scalws.reservePort" (list $container (.containerPort | default .port) (printf "fleet.extraPorts[%d].containerPort" $index)) -}}
{{- end -}}
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata:
  name: {{ .Values.fleet.name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  workload: {kind: {{ .Values.fleet.kind }}, name: {{ $name }}}
  serviceName: {{ $name }}
  {{- with .Values.fleet.addresses }}
  addresses: {{ toJson . }}
  {{- end }}
  listeners:
  - {name: http, port: {{ .Values.fleet.ports.http }}, protocol: HTTP}
  - {name: https, port: {{ .Values.fleet.ports.https }}, protocol: HTTPS}
  {{- with .Values.fleet.extraPorts }}
  extraPorts: {{- toYaml . | nindent 2 }}
  {{- end }}
  ingress: {{- toYaml $ingress | nindent 4 }}
{{- with include "scalws.gatewayClass" . }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: {{ . }}
  labels: {{- include "scalws.labels" $ | nindent 4 }}
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleet, namespace: {{ $.Release.Namespace }}, name: {{ $.Values.fleet.name }}}
{{- end }}
{{- if .Values.controller.ingress }}
---
# A fleet receives configuration only if a class references it.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ include "scalws.class" . }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
  {{- if .Values.fleet.ingressClass.default }}
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
  {{- end }}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: {{ .Release.Namespace }}, name: {{ .Values.fleet.name }}}
{{- end }}
---
apiVersion: apps/v1
kind: {{ .Values.fleet.kind }}
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: proxy
spec:
  selector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
  {{- if eq .Values.fleet.kind "Deployment" }}
  {{- if not .Values.fleet.autoscaling.enabled }}
  replicas: {{ .Values.fleet.replicas }}
  {{- end }}
  strategy:
    # A new proxy is ready before an old one terminates.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  {{- else }}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 1}
  {{- end }}
  template:
    metadata:
      labels: {{- include "scalws.labels" . | nindent 8 }}
        app.kubernetes.io/component: proxy
    spec:
      serviceAccountName: {{ $name }}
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
      imagePullSecrets: {{- toYaml . | nindent 8 }}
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
        - --access-log=stdout
        - --log=json
        ports:
        - {name: http, containerPort: {{ .Values.fleet.ports.http }}}
        - {name: https, containerPort: {{ .Values.fleet.ports.https }}}
        # Keep serving until load balancers have removed the pod.
        lifecycle: {preStop: {sleep: {seconds: {{ .Values.fleet.drain.delaySeconds }}}}}
        resources: {{- toYaml .Values.fleet.resources.scalwsd | nindent 10 }}
        securityContext: {{- include "scalws.containerSecurity" . | nindent 10 }}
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
        - --metrics-listen=0.0.0.0:9446
        - --name=$(POD_NAME)
        - --log=json
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        ports:
        - {name: metrics, containerPort: 9446}
        # Ready once the proxy has a configuration and listens. Lagging or losing the controller never makes it unready.
        readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2}
        livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6}
        # Keep applying endpoint changes while the proxy drains.
        lifecycle: {preStop: {sleep: {seconds: {{ .Values.fleet.drain.delaySeconds }}}}}
        resources: {{- toYaml .Values.fleet.resources.agent | nindent 10 }}
        securityContext: {{- include "scalws.containerSecurity" . | nindent 10 }}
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
        labelSelector:
          matchLabels: {{- include "scalws.proxySelector" $ | nindent 12 }}
      {{- end }}
      {{- with .Values.fleet.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.fleet.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: proxy
  {{- with .Values.fleet.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.fleet.service.type }}
  {{- if ne .Values.fleet.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.fleet.service.externalTrafficPolicy }}
  {{- end }}
  selector: {{- include "scalws.proxySelector" . | nindent 4 }}
  ports:
  - {name: http, port: {{ .Values.fleet.service.ports.http }}, targetPort: http}
  - {name: https, port: {{ .Values.fleet.service.ports.https }}, targetPort: https}
  {{- /* By number: a named port would be part of the pod template, so a change would replace the pods. */}}
  {{- range .Values.fleet.extraPorts }}
  - {name: {{ lower .protocol }}-{{ .port }}, port: {{ .port }}, targetPort: {{ .containerPort | default .port }}}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "scalws.proxySelector" . | nindent 6 }}
{{- if .Values.fleet.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}}
  minReplicas: {{ .Values.fleet.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.fleet.autoscaling.maxReplicas }}
  metrics:
  - type: Resource
    resource:
      name: cpu
      target: {type: Utilization, averageUtilization: {{ .Values.fleet.autoscaling.targetCPUUtilizationPercentage }}}
{{- end }}
