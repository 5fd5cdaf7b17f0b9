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
# Source: scalws/templates/rights.yaml
# Proxies have no rights at all: their token is for the controllers, and the API server takes it for nothing.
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
# Source: scalws/templates/rights.yaml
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
# Source: scalws/templates/rights.yaml
# The rights of the controllers are those of docs/reference/controller-rights.yaml; a test compares them rule by rule.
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
# What routes lead to, certificates, authorities and users (Secrets), authorities and headers (ConfigMaps), labels of namespaces.
- apiGroups: [""]
  resources: [services, secrets, configmaps, namespaces]
  verbs: [list, watch]
# Whether a proxy's pod is there at enrollment, and goes on to be.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
# From a pod by its owners to the workload that a ProxyFleet declares.
- apiGroups: [apps]
  resources: [replicasets, deployments, daemonsets, statefulsets]
  verbs: [get]
# Whose token a proxy presents. It changes nothing.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
# The addresses that requests go to.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
# What is served, and by whom.
- apiGroups: [networking.k8s.io]
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
# Which fleets there are.
- apiGroups: [scalws.io]
  resources: [proxyfleets]
  verbs: [list, watch]
# What the proxies of a fleet run, in its status.
- apiGroups: [scalws.io]
  resources: [proxyfleets/status]
  verbs: [patch]
# What is served, and by whom, in the Gateway API.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses, gateways, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, referencegrants, backendtlspolicies]
  verbs: [list, watch]
# The addresses of Ingresses of our classes. Their spec cannot be written with this.
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
# Conditions of Gateways of our classes, and our entries among the parents of routes.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gateways/status, httproutes/status, grpcroutes/status, tlsroutes/status, tcproutes/status, udproutes/status]
  verbs: [patch]
# Events for the owners of objects. A new leader lists ours once, so that it repeats none.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
---
# Source: scalws/templates/rights.yaml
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
# Source: scalws/templates/rights.yaml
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
# Who leads.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get, update]
# The Lease, if somebody deletes it: a name cannot be asked of what is not there yet.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
# The authority that signs proxies.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [scalws-ca]
  verbs: [get, update]
# The same, at the first start. The API server cannot be told a name here; no other is ever made.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
# Its certificates, for proxies to trust. They are applied, and that has a name also when nothing is there yet.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [scalws-ca-bundle]
  verbs: [get, create, patch]
---
# Source: scalws/templates/rights.yaml
# For those who use scalwsctl; bound to nobody. They see the status of objects in all namespaces, and may confirm a held world.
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
# Where the controllers are, and which of them leads.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [scalws-controller]
  verbs: [get]
# The way to the status API. A WebSocket begins as a GET, and newer API servers ask for both.
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
# The rest is for `check` and `dump`, and for the commands of kubectl that they suggest.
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
# Source: scalws/templates/rights.yaml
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
# Agents know every replica by this name, those too that are not ready: they say who leads.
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
  type: NodePort
  externalTrafficPolicy: Cluster
  selector:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/component: proxy
  ports:
  - {name: http, port: 80, targetPort: http}
  - {name: https, port: 443, targetPort: https}
---
# Source: scalws/templates/fleet.yaml
apiVersion: apps/v1
kind: DaemonSet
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
  updateStrategy:
    rollingUpdate: {maxUnavailable: 1}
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
      # The delay, then the drain, then a little.
      terminationGracePeriodSeconds: 50
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
        # Ports below 1024 without a capability. It counts as safe, for the pod's own network only.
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
        - --access-log=stdout
        - --log=json
        ports:
        - {name: http, containerPort: 80}
        - {name: https, containerPort: 443}
        # It serves on until load balancers have noticed that the pod ends.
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
        - --metrics-listen=0.0.0.0:9446
        - --name=$(POD_NAME)
        - --log=json
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        ports:
        - {name: metrics, containerPort: 9446}
        # Ready is a proxy that has its configuration and listens. Being behind, or without a controller, never ends that.
        readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2}
        livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, failureThreshold: 6}
        # Endpoints go on to change while the proxy finishes.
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
      # Configuration and private keys: never on a disk.
      - {name: volume, emptyDir: {medium: Memory, sizeLimit: 256Mi}}
      # The leading controller makes it; pods wait for it.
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
      nodeSelector:
        node-role.kubernetes.io/edge: ""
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
    # One at a time, and a new one before an old one goes.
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
      # It gives the Lease back first; 10 s are plenty.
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
        # Ready is who could take over: everything has been listed once.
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
      # Readable statuses. The epoch is on the Lease, and no key is ever in here.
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
# The class consents to the fleet by naming it. A fleet that no class names receives nothing.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: edge
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws-system, name: default}
---
# Source: scalws/templates/controller.yaml
# Without a holder it is free at once; a Lease that is not there is waited for.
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
  workload: {kind: DaemonSet, name: scalws-default}
  serviceName: scalws-default
  addresses: ["192.0.2.1","edge.example.com"]
  listeners:
  - {name: http, port: 80, protocol: HTTP}
  - {name: https, port: 443, protocol: HTTPS}
  ingress:
    publicPorts:
      http: 80
      https: 443
