# A cluster of three nodes; docs/cluster.md says how to start it. Replace the image with the one that you have pushed.
#
# The nodes ask for no token. The NetworkPolicy lets only pods with the label syncline-client=true reach them. If your
# network plugin does not enforce policies, set up tokens and TLS (docs/security.md).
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
      securityContext: {runAsUser: 999, fsGroup: 999, runAsNonRoot: true}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: syncline}
      containers:
        - name: syncline
          image: syncline
          # node.name is the host name, which is the pod's.
          env:
            - {name: SYNCLINE__NODE__LISTEN, value: "0.0.0.0:8080"}
            - {name: SYNCLINE__NODE__HOSTS, value: syncline}
            - {name: SYNCLINE__AUTH__MODE, value: none}
            - {name: SYNCLINE__TLS__MODE, value: external}
            - {name: SYNCLINE__DATABASES__MAIN__PRESET, value: quorum}
            - name: SYNCLINE__CLUSTER__MEMBERS
              value: >-
                syncline-0=http://syncline-0.syncline-peers:8080,
                syncline-1=http://syncline-1.syncline-peers:8080,
                syncline-2=http://syncline-2.syncline-peers:8080
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /health, port: http}
          readinessProbe:
            httpGet: {path: "/ready?max_stale=10s", port: http}
            periodSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/syncline}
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
# Clients use http://syncline:8080.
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
        - podSelector:
            matchLabels: {syncline-client: "true"}
