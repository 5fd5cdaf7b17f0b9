---
# Source: scalws/templates/network.yaml
# Controllers accept probes, scrapes and agents from anywhere; agents authenticate themselves. Egress is unrestricted because a
# NetworkPolicy cannot select the API server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: enrollment}, {port: push}, {port: metrics}]
---
# Source: scalws/templates/network.yaml
# Proxies accept requests, probes and scrapes. Egress is unrestricted because backends can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: scalws-default
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: http}, {port: https}, {port: metrics}, {port: 9447}]
---
# Source: scalws/templates/controller.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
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
  name: scalws-default
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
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
  name: scalws-default
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: scalws/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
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
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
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
# Fleet definitions.
- apiGroups: [scalws.io]
  resources: [proxyfleets]
  verbs: [list, watch]
# Fleet status.
- apiGroups: [scalws.io]
  resources: [proxyfleets/status]
  verbs: [patch]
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
  resources: [gatewayclasses, gateways, listenersets, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, referencegrants, backendtlspolicies]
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
# A new leader lists existing Events once to avoid duplicates.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: scalws-system-scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: scalws-system-scalws-controller
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
rules:
# Leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get, update]
# Recreates a deleted Lease. RBAC cannot restrict create by resourceNames.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
# The CA that signs agent certificates.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [scalws-ca]
  verbs: [get, update]
# Creates the CA Secret at the first start. RBAC cannot restrict create by resourceNames.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
# The CA bundle for agents. With server-side apply, resourceNames restricts create as well.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [scalws-ca-bundle]
  verbs: [get, create, patch]
---
# Source: scalws/templates/rbac.yaml
# For users of scalwsctl; not bound by default. It allows reading status in all namespaces and approving a mass deletion.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scalws-operator
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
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
# Source: scalws/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scalws-controller}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
---
# Source: scalws/templates/controller.yaml
# Agents discover replicas through this headless Service. Unready replicas are included because they redirect agents to the leader.
apiVersion: v1
kind: Service
metadata:
  name: scalws-agents
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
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
# Source: scalws/templates/fleet.yaml
apiVersion: v1
kind: Service
metadata:
  name: scalws-default
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: proxy
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: proxy
  ports:
  - {name: http, port: 80, targetPort: http}
  - {name: https, port: 443, targetPort: https}
---
# Source: scalws/templates/controller.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: controller
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
  strategy:
    # Replace one replica at a time, and start the new one first.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: scalws
        app.kubernetes.io/instance: scalws
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: controller
    spec:
      serviceAccountName: scalws-controller
      # Long enough to release the Lease.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: controller
        image: localhost/scalws-controller:0.1.0
        imagePullPolicy: IfNotPresent
        args:
        - --source=cluster
        - --ca-secret=scalws-system/scalws-ca
        - --ca-configmap=scalws-system/scalws-ca-bundle
        - --ca-lifetime=8760h
        - --certificate-lifetime=24h
        - --agent-auth=pod-token
        - --fleet=scalws-system/default
        - --lease=scalws-system/scalws-controller
        - --lease-duration=15s
        - --renew-deadline=10s
        - --retry-period=2s
        - --status-rate=50
        - --advertise=$(POD_IP)
        - --state=/var/lib/scalws
        - --socket=/run/scalws/controller.sock
        - --metrics-listen=0.0.0.0:9445
        - --status-listen=127.0.0.1:9446
        - --log=json
        env:
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        ports:
        - {name: enrollment, containerPort: 9443}
        - {name: push, containerPort: 9444}
        - {name: metrics, containerPort: 9445}
        # A replica is ready to take over once it has listed every kind.
        readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 5}
        livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6}
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: state, mountPath: /var/lib/scalws}
        - {name: run, mountPath: /run/scalws}
      volumes:
      # Local state. It never holds keys, and the epoch is stored on the Lease.
      - {name: state, emptyDir: {sizeLimit: 256Mi}}
      - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: scalws
            app.kubernetes.io/instance: scalws
            app.kubernetes.io/component: controller
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: scalws
            app.kubernetes.io/instance: scalws
            app.kubernetes.io/component: controller
---
# Source: scalws/templates/fleet.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scalws-default
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: proxy
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
  replicas: 2
  strategy:
    # A new proxy is ready before an old one terminates.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: scalws
        app.kubernetes.io/instance: scalws
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: proxy
    spec:
      serviceAccountName: scalws-default
      automountServiceAccountToken: false
      # The drain delay, the drain timeout and a margin.
      terminationGracePeriodSeconds: 50
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
        # Allows ports below 1024 without a capability. This is a safe sysctl.
        sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
      containers:
      - name: scalwsd
        image: localhost/scalws-proxy:0.1.0
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/scalwsd]
        args:
        - run
        - --volume=/run/scalws
        - --admin=/run/scalws/admin.sock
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
        - {name: http, containerPort: 80}
        - {name: https, containerPort: 443}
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
        lifecycle: {preStop: {sleep: {seconds: 10}}}
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            memory: 192Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: volume, mountPath: /run/scalws}
        - {name: request-buffer, mountPath: /var/cache/scalws}
      - name: agent
        image: localhost/scalws-proxy:0.1.0
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/scalws-agent]
        args:
        - --controller=scalws-agents.scalws-system.svc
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
        lifecycle: {preStop: {sleep: {seconds: 10}}}
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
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
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: scalws
            app.kubernetes.io/instance: scalws
            app.kubernetes.io/component: proxy
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: scalws
            app.kubernetes.io/instance: scalws
            app.kubernetes.io/component: proxy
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
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws-system, name: default}
---
# Source: scalws/templates/controller.yaml
# A Lease without a holder is acquired immediately; a missing one only after a lease duration.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
---
# Source: scalws/templates/fleet.yaml
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata:
  name: default
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  workload: {kind: Deployment, name: scalws-default}
  serviceName: scalws-default
  listeners:
  - {name: http, port: 80, protocol: HTTP}
  - {name: https, port: 443, protocol: HTTPS}
  ingress:
    publicPorts:
      http: 80
      https: 443
