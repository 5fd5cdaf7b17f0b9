{{- if .Values.controller.enabled -}}
{{- $acme := empty .Values.acme.directory | ternary (dict "externalAccount" dict) .Values.acme -}}
{{- $extras := pick .Values.controller "extraEnv" "extraVolumes" "extraVolumeMounts" -}}
{{- include "scalws.addTracing" (list . $extras "controller") -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
  {{- include "scalws.fields" (list 2 (pick .Values.controller "annotations")) }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {{- include "scalws.controllerSelector" . | nindent 6 }}
  {{- /* Replace one replica at a time, and start the new one first. */}}
  strategy: {{- .Values.controller.updateStrategy | default (dict "rollingUpdate" (dict "maxSurge" 1 "maxUnavailable" 0)) | toYaml | nindent 4 }}
  template:
    metadata:
      labels: {{- include "scalws.labels" . | nindent 8 }}
        app.kubernetes.io/component: controller
        {{- include "scalws.items" (list 8 .Values.controller.podLabels) }}
      {{- $annotations := .Values.controller.podAnnotations | default dict | deepCopy }}
      {{- /* The bundle is read at startup. */}}
      {{- with $acme.caBundle }}{{ $_ := set $annotations "checksum/acme-ca" (sha256sum .) }}{{ end }}
      {{- include "scalws.fields" (list 6 (dict "annotations" $annotations)) }}
    spec:
      serviceAccountName: {{ include "scalws.name" . }}-controller
      # Long enough to release the Lease.
      terminationGracePeriodSeconds: 15
      {{- include "scalws.podFields" (list 6 . .Values.controller (include "scalws.controllerSelector" .)) }}
      containers:
      - name: controller
        image: {{ include "scalws.image" (list . "scalws-controller" .Values.controller.image) }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - --source=cluster
        - --ca-secret={{ .Release.Namespace }}/{{ include "scalws.name" . }}-ca
        - --ca-configmap={{ .Release.Namespace }}/{{ include "scalws.name" . }}-ca-bundle
        - --claims-configmap={{ .Release.Namespace }}/{{ include "scalws.name" . }}-claims
        - --history-secret={{ .Release.Namespace }}/{{ include "scalws.name" . }}-history
        - --ca-lifetime={{ .Values.controller.caLifetime }}
        - --certificate-lifetime={{ .Values.controller.certificateLifetime }}
        - --agent-auth=pod-token
        - --fleet={{ .Release.Namespace }}/{{ .Values.fleet.name }}
        - --lease={{ .Release.Namespace }}/{{ include "scalws.name" . }}-controller
        - --lease-duration={{ .Values.controller.lease.duration }}
        - --renew-deadline={{ .Values.controller.lease.renewDeadline }}
        - --retry-period={{ .Values.controller.lease.retryPeriod }}
        - --status-rate={{ .Values.controller.statusWritesPerSecond }}
        - "--listen=::"
        - --advertise=$(POD_IP)
        - --state=/var/lib/scalws
        - --socket=/run/scalws/controller.sock
        - --metrics-listen=[::]:9445
        - --status-listen=127.0.0.1:9446
        {{- if .Values.controller.statusPage }}
        - --status-page
        {{- end }}
        {{- if .Values.tenantAPI.enabled }}
        - --tenant-listen=[::]:9447
        {{- end }}
        - --log=json
        {{- if .Values.webhook.enabled }}
        - --webhook-listen=[::]:{{ .Values.webhook.port }}
        - --webhook-service={{ .Release.Namespace }}/{{ include "scalws.name" . }}-webhook
        - --webhook-configuration={{ .Release.Namespace }}-{{ include "scalws.name" . }}-webhook
        {{- end }}
        {{- if not .Values.controller.ingress }}
        - --ingress=false
        {{- end }}
        {{- if not .Values.controller.gatewayAPI }}
        - --gateway-api=false
        {{- end }}
        {{- if .Values.gatewayFleets.enabled }}
        - --provision-gateways
        {{- end }}
        {{- with .Values.controller.name }}
        - --ingress-controller={{ include "scalws.ingressController" $ }}
        - --gateway-controller={{ include "scalws.gatewayController" $ }}
        - --fleet-selector=scalws.io/controller={{ . }}
        {{- else }}
        - --fleet-selector=!scalws.io/controller
        {{- end }}
        {{- range include "scalws.watchedNamespaces" . | fromJsonArray }}
        - --namespace={{ . }}
        {{- end }}
        {{- with .Values.controller.secretSelector }}
        - {{ print "--secret-selector=" . | quote }}
        {{- end }}
        {{- with .Values.controller.configMapSelector }}
        - {{ print "--config-map-selector=" . | quote }}
        {{- end }}
        {{- if $acme.directory }}
        - {{ print "--acme-directory=" $acme.directory | quote }}
        - --acme-accept-terms
        - --acme-namespace={{ include "scalws.acmeNamespace" . }}
        - --acme-orders-per-hour={{ int $acme.ordersPerHour }}
        {{- end }}
        {{- with $acme.contact }}
        - {{ print "--acme-contact=" . | quote }}
        {{- end }}
        {{- if $acme.caBundle }}
        - --acme-ca-bundle=/etc/scalws/acme-ca/ca.crt
        {{- end }}
        {{- with $acme.externalAccount.keyId }}
        - {{ print "--acme-eab-key-id=" . | quote }}
        - --acme-eab-key-file=/etc/scalws/acme-eab/key
        {{- end }}
        {{- range $namespace, $suffixes := $acme.domains }}
        - {{ printf "--acme-domains=%s=%s" $namespace (join "," $suffixes) | quote }}
        {{- end }}
        {{- range .Values.controller.extraArgs }}
        - {{ . | quote }}
        {{- end }}
        env:
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        {{- /* As by default, the client library must not log every failed request during an outage. */}}
        {{- include "scalws.env" (list 8 (and .Values.controller.logLevel (print .Values.controller.logLevel ",kube_client::client::builder=off")) $extras.extraEnv) }}
        ports:
        - {name: enrollment, containerPort: 9443}
        - {name: push, containerPort: 9444}
        - {name: metrics, containerPort: 9445}
        {{- if .Values.tenantAPI.enabled }}
        - {name: tenants, containerPort: 9447}
        {{- end }}
        {{- if .Values.webhook.enabled }}
        - {name: webhook, containerPort: {{ .Values.webhook.port }}}
        {{- end }}
        {{- include "scalws.fields" (list 8 (pick .Values.controller "livenessProbe" "readinessProbe" "startupProbe")) }}
        resources: {{- toYaml .Values.controller.resources | nindent 10 }}
        securityContext: {{- toYaml .Values.controller.containerSecurityContext | nindent 10 }}
        volumeMounts:
        - {name: state, mountPath: /var/lib/scalws}
        - {name: run, mountPath: /run/scalws}
        {{- if $acme.caBundle }}
        - {name: acme-ca, mountPath: /etc/scalws/acme-ca, readOnly: true}
        {{- end }}
        {{- if $acme.externalAccount.secretName }}
        - {name: acme-eab, mountPath: /etc/scalws/acme-eab, readOnly: true}
        {{- end }}
        {{- include "scalws.items" (list 8 $extras.extraVolumeMounts) }}
      {{- include "scalws.items" (list 6 .Values.controller.extraContainers) }}
      volumes:
      # Local state. It never holds keys, and the epoch is stored on the Lease.
      - {name: state, emptyDir: {sizeLimit: 256Mi}}
      - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
      {{- if $acme.caBundle }}
      - {name: acme-ca, configMap: {name: {{ include "scalws.name" . }}-acme-ca}}
      {{- end }}
      {{- with $acme.externalAccount.secretName }}
      - name: acme-eab
        secret: {secretName: {{ quote . }}, items: [{key: {{ quote $acme.externalAccount.secretKey }}, path: key}]}
      {{- end }}
      {{- include "scalws.items" (list 6 $extras.extraVolumes) }}
{{- if .Values.controller.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec: {{- include "scalws.budget" .Values.controller.podDisruptionBudget | nindent 2 }}
  selector:
    matchLabels: {{- include "scalws.controllerSelector" . | nindent 6 }}
{{- end }}
---
# Agents discover replicas through this headless Service. Unready replicas are included because they redirect agents to the leader.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "scalws.name" . }}-agents
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "scalws.controllerSelector" . | nindent 4 }}
  ports:
  - {name: enrollment, port: 9443, targetPort: enrollment}
  - {name: push, port: 9444, targetPort: push}
  - {name: metrics, port: 9445, targetPort: metrics}
---
# A Lease without a holder is acquired immediately; a missing one only after a lease duration.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: {{ include "scalws.name" . }}-controller
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "scalws.labels" . | nindent 4 }}
---
# Without it, a renewal of the Lease waits in the same queues as the controllers' lists and the requests of other operators.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ .Release.Namespace }}-{{ include "scalws.name" . }}-leader-election
  labels: {{- include "scalws.labels" . | nindent 4 }}
spec:
  priorityLevelConfiguration: {name: leader-election}
  # After the schemas for the leader elections of Kubernetes itself, at 100 and 200.
  matchingPrecedence: 250
  distinguisherMethod: {type: ByUser}
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount: {name: {{ include "scalws.name" . }}-controller, namespace: {{ quote $.Release.Namespace }}}
    resourceRules:
    - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: ["*"], namespaces: [{{ quote $.Release.Namespace }}]}
{{- end }}
