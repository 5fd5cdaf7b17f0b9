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
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: enrollment}, {port: push}]
  - ports: [{port: metrics}]
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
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
  name: scalws-default
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: proxy
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 80}, {port: 443}]
  - ports: [{port: metrics}, {port: 9447}]
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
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
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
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
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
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
# A new leader lists existing Events once to avoid duplicates.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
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
  name: scalws-system-scalws-controller
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-controller}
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
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scalws-system-scalws-webhook}
subjects:
- {kind: ServiceAccount, name: scalws-controller, namespace: scalws-system}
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
rules:
- apiGroups: [""]
  resources: [services/proxy]
  resourceNames: ["https:scalws-tenants:https"]
  verbs: [get, create]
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
  name: scalws-default
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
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
  - {name: http, port: 80, targetPort: 80}
  - {name: https, port: 443, targetPort: 443}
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
    app.kubernetes.io/component: controller
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: scalws
      app.kubernetes.io/instance: scalws
      app.kubernetes.io/component: controller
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
        app.kubernetes.io/component: controller
    spec:
      serviceAccountName: scalws-controller
      # Long enough to release the Lease.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: controller
        image: localhost/scalws-controller:0.3.0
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
        - --fleet=scalws-system/default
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
        - --tenant-listen=[::]:9447
        - --log=json
        - --webhook-listen=[::]:8443
        - --webhook-service=scalws-system/scalws-webhook
        - --webhook-configuration=scalws-system-scalws-webhook
        - --fleet-selector=!scalws.io/controller
        env:
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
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
      volumes:
      # Local state. It never holds keys, and the epoch is stored on the Lease.
      - {name: state, emptyDir: {sizeLimit: 256Mi}}
      - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
---
# Source: scalws/templates/fleet.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scalws-default
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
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
        app.kubernetes.io/component: proxy
    spec:
      serviceAccountName: scalws-default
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
        - {name: http, containerPort: 80}
        - {name: https, containerPort: 443}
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
  name: scalws
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws-system, name: default}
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
---
# Source: scalws/templates/fleet.yaml
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata:
  name: default
  namespace: "scalws-system"
  labels:
    app.kubernetes.io/name: scalws
    app.kubernetes.io/instance: scalws
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/managed-by: Helm
spec:
  workload: {kind: Deployment, name: scalws-default}
  serviceName: scalws-default
  rollout: {"strategy":"Immediate"}
  listeners:
  - {name: http, port: 80, protocol: HTTP}
  - {name: https, port: 443, protocol: HTTPS}
  settings:
    publicPorts:
      http: 80
      https: 443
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
