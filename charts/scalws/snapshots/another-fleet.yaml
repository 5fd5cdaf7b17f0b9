---
# Source: scalws/templates/network.yaml
# Proxies accept requests, probes and scrapes. Egress is unrestricted because backends can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: edge-default
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: proxy
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 8080}, {port: 8443}]
  - ports: [{port: metrics}, {port: 9447}]
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
---
# Source: scalws/templates/fleet.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: edge-default
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: proxy
---
# Source: scalws/templates/rbac.yaml
# Proxies have no API permissions. The audience of their token is the controller, so the API server rejects it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: edge-default
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: scalws/templates/rbac.yaml
# Lets the controllers publish the CA bundle in this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: edge-default-ca-bundle
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
rules:
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [scalws-ca-bundle]
  verbs: [get, create, patch]
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: edge-default-ca-bundle
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: edge-default-ca-bundle}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: edge-default
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: proxy
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/component: proxy
  ports:
  - {name: http, port: 80, targetPort: 8080}
  - {name: https, port: 443, targetPort: 8443}
---
# Source: scalws/templates/fleet.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: edge-default
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: proxy
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: proxy
  replicas: 2
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: scalws
        app.kubernetes.io/instance: edge
        app.kubernetes.io/version: "0.3.0"
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: proxy
    spec:
      serviceAccountName: edge-default
      automountServiceAccountToken: false
      # The drain delay, the drain timeout and a margin.
      terminationGracePeriodSeconds: 50
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
        sysctls:
        - name: net.ipv4.ip_unprivileged_port_start
          value: "0"
      containers:
      - name: scalwsd
        image: localhost/scalws-proxy:0.3.0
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
        env:
        # For topology hints. Kubernetes 1.35 and later copy the zone label from the node; without it the value is empty.
        - name: SCALWS_NODE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: SCALWS_ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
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
      - name: agent
        image: localhost/scalws-proxy:0.3.0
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
        ports:
        - {name: metrics, containerPort: 9446}
        livenessProbe:
          failureThreshold: 6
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
      volumes:
      # Memory-backed, because it holds private keys.
      - {name: volume, emptyDir: {medium: Memory, sizeLimit: 256Mi}}
      # The kubelet evicts a pod that exceeds the limit, so it is above what scalwsd uses.
      - {name: request-buffer, emptyDir: {sizeLimit: 4160Mi}}
      # Created by the leader. Pods wait until it exists.
      - {name: ca-bundle, configMap: {name: scalws-ca-bundle}}
      - name: token
        projected:
          sources:
          - serviceAccountToken: {audience: scalws.io/agent, expirationSeconds: 3600, path: token}
---
# Source: scalws/templates/fleet.yaml
# A fleet receives configuration only if a class references it.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: edge
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: proxies, name: default}
---
# Source: scalws/templates/fleet.yaml
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata:
  name: default
  namespace: "proxies"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: edge
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  workload: {kind: Deployment, name: edge-default}
  serviceName: edge-default
  rollout: {"strategy":"Immediate"}
  listeners:
  - {name: http, port: 8080, protocol: HTTP}
  - {name: https, port: 8443, protocol: HTTPS}
  settings:
    publicPorts:
      http: 80
      https: 443
