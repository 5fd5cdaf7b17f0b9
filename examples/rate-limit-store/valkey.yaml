# Valkey for fleet-wide rate limits, with TLS and a password (docs/guides/rate-limits.md). Apply it in the namespace of the proxies.
# It needs the Secrets rate-limit-store (key: password) and rate-limit-store-tls (tls.crt and tls.key).
apiVersion: apps/v1
kind: Deployment
metadata: {name: rate-limit-store}
spec:
  # Two servers would each count a part of the requests. A restart only resets the counters.
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: rate-limit-store}}
  template:
    metadata: {labels: {app.kubernetes.io/name: rate-limit-store}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: valkey
        image: valkey/valkey:9.0
        command: [valkey-server]
        args: [
          --port, "0", --tls-port, "6379", --tls-cert-file, /tls/tls.crt, --tls-key-file, /tls/tls.key, --tls-auth-clients, "no",
          --requirepass, $(PASSWORD), --save, "", --maxmemory, 192mb, --maxmemory-policy, volatile-lru]
        env:
        - name: PASSWORD
          valueFrom: {secretKeyRef: {name: rate-limit-store, key: password}}
        ports: [{name: valkey, containerPort: 6379}]
        readinessProbe: {tcpSocket: {port: valkey}}
        resources:
          requests: {cpu: 250m, memory: 64Mi}
          limits: {memory: 256Mi}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, readOnlyRootFilesystem: true}
        volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes: [{name: tls, secret: {secretName: rate-limit-store-tls}}]
---
apiVersion: v1
kind: Service
metadata: {name: rate-limit-store}
spec:
  selector: {app.kubernetes.io/name: rate-limit-store}
  ports: [{name: valkey, port: 6379, targetPort: valkey}]
---
# Only the proxies in this namespace may connect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: rate-limit-store}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: rate-limit-store}}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {matchLabels: {app.kubernetes.io/component: proxy}}}]
    ports: [{port: valkey}]
