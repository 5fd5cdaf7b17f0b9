# A web application firewall and the RoutePolicy that calls it (docs/guides/firewall.md).
apiVersion: v1
kind: Namespace
metadata: {name: firewall}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: firewall, namespace: firewall}
spec:
  externalAuth:
    backendRef: {name: firewall, port: 9001}
    protocol: GRPC
    forwardBody: {maxBytes: 131072, allowPartial: true}
    timeoutMilliseconds: 10000
---
apiVersion: v1
kind: Service
metadata: {name: firewall, namespace: firewall}
spec:
  selector: {app.kubernetes.io/name: firewall}
  ports: [{name: grpc, port: 9001, targetPort: grpc}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: firewall, namespace: firewall}
spec:
  # Every protected request fails while no pod is ready.
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: firewall}}
  template:
    metadata: {labels: {app.kubernetes.io/name: firewall}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: firewall
        image: IMAGE
        env: [{name: GOMEMLIMIT, value: 400MiB}]
        ports: [{name: grpc, containerPort: 9001}]
        readinessProbe: {tcpSocket: {port: grpc}}
        # Gives the proxies time to learn that the pod is terminating.
        lifecycle: {preStop: {sleep: {seconds: 5}}}
        resources:
          requests: {cpu: 500m, memory: 256Mi}
          limits: {memory: 512Mi}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, readOnlyRootFilesystem: true}
        # Coraza stores the files of an upload while it inspects them.
        volumeMounts: [{name: tmp, mountPath: /tmp}]
      volumes: [{name: tmp, emptyDir: {sizeLimit: 256Mi}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: firewall, namespace: firewall}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: firewall}}
---
# Only the proxies may connect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: firewall, namespace: firewall}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: firewall}}
  policyTypes: [Ingress]
  ingress:
  - from:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: scalws-system}}
      podSelector: {matchLabels: {app.kubernetes.io/component: proxy}}
    ports: [{port: grpc}]
