# The workload that `syncline init --kubernetes` writes into its folder; see docs/operate/deploy.md#kubernetes.
# The Secret `syncline` comes from that folder too, and has each pod's configuration.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: syncline}
spec:
  serviceName: syncline-peers
  replicas: 3
  # No pod is ready before all three have formed the cluster.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: syncline}
  template:
    metadata:
      labels: {app: syncline}
    spec:
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      securityContext:
        runAsUser: 999
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Otherwise tainted machines, such as the control plane's, count as empty, and pods can stay pending.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: syncline}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          # A cluster may have fewer zones than pods, or none.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: syncline}
      containers:
        - name: syncline
          image: syncline
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          args: [serve, -c, /etc/syncline/secret/$(POD).toml]
          envFrom:
            - configMapRef: {name: syncline-settings, optional: true}
            - secretRef: {name: syncline-credentials, optional: true}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: SYNCLINE__NODE__DATA_DIR, value: /var/lib/syncline}
            - {name: SYNCLINE__TLS__CERT, value: /etc/syncline/secret/$(POD).crt}
            - {name: SYNCLINE__TLS__KEY, value: /etc/syncline/secret/$(POD).key}
            # For the readiness probe.
            - {name: SYNCLINE_TOKEN_FILE, value: /etc/syncline/secret/node.token}
          ports:
            - {name: http, containerPort: 8080}
            - {name: admin, containerPort: 8079}
          livenessProbe:
            httpGet: {path: /health, port: http, scheme: HTTPS}
          # It asks for /ready?max_stale=10s with a token, which httpGet cannot take from a Secret.
          readinessProbe:
            exec:
              command: [syncline, health, --local, "http://127.0.0.1:8080", --max-stale, 10s]
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/syncline}
            - {name: secret, mountPath: /etc/syncline/secret, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: syncline, defaultMode: 288}   # 0440: root and fsGroup
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# The nodes find each other here, also before they are ready.
apiVersion: v1
kind: Service
metadata: {name: syncline-peers}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: syncline}
  ports:
    - {name: http, port: 8080}
---
# Clients use https://syncline:8080, or from another namespace https://syncline.NAMESPACE:8080.
apiVersion: v1
kind: Service
metadata: {name: syncline}
spec:
  # The requests of one transaction must reach the same node.
  sessionAffinity: ClientIP
  selector: {app: syncline}
  ports:
    - {name: http, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: syncline}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: syncline}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: syncline}
spec:
  podSelector:
    matchLabels: {app: syncline}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: syncline}
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {syncline-client: "true"}
      ports:
        - {port: http}
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {port: admin}
