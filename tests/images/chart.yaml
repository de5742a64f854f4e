---
# Source: oxkeeper/templates/disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: one-oxkeeper
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: "one"

---
# Source: oxkeeper/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: one-oxkeeper
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
data:
  zoo.cfg: |
    dataDir=/data
    dataLogDir=/datalog
    clientPort=2181
    admin.serverAddress=127.0.0.1
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    metricsProvider.httpPort=7000
    4lw.commands.whitelist=srvr, mntr, ruok
    autopurge.purgeInterval=24
    autopurge.snapRetainCount=3
    initLimit=10
    maxClientCnxns=60
    syncLimit=5
    tickTime=2000
    quorumListenOnAllIPs=true
    server.1=one-oxkeeper-0.one-oxkeeper-servers.keepers.svc.cluster.local:2888:3888
    server.2=one-oxkeeper-1.one-oxkeeper-servers.keepers.svc.cluster.local:2888:3888
    server.3=one-oxkeeper-2.one-oxkeeper-servers.keepers.svc.cluster.local:2888:3888

---
# Source: oxkeeper/templates/prometheus.yaml
# Includes servers that are not ready: their metrics say why.
apiVersion: v1
kind: Service
metadata:
  name: one-oxkeeper-prometheus
  namespace: "keepers"
  labels:
    app.kubernetes.io/component: prometheus
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/instance: "one"
  ports:
    - {name: prometheus, port: 7000, targetPort: prometheus}
---
# Source: oxkeeper/templates/services.yaml
# For clients: only servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: one-oxkeeper
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/instance: "one"
  ports:
    - {name: client, port: 2181, targetPort: client}
---
# Source: oxkeeper/templates/services.yaml
# For the servers among each other: they have to find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: one-oxkeeper-servers
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/instance: "one"
  ports:
    - {name: client, port: 2181, targetPort: client}
    - {name: quorum, port: 2888, targetPort: quorum}
    - {name: election, port: 3888, targetPort: election}

---
# Source: oxkeeper/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: one-oxkeeper
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
  annotations:
    checksum/pod: 0a80ed1c52d015eeb0b604f17f2716d63c7f75ad7e3893cf84fc5e47378afcd8
    oxkeeper/chart-path: oxkeeper
spec:
  replicas: 3
  serviceName: one-oxkeeper-servers
  # All at once: the first is ready only with a second one.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: "one"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: oxkeeper
        app.kubernetes.io/instance: "one"
      annotations:
        # A changed configuration restarts the servers, one at a time.
        checksum/config: 45af61e7b85d1256913c6cc40bdc112ab8a9d38f2bec12f503080c1789b93192
        oxkeeper/tls-step: "0"
        oxkeeper/auth-step: "0"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: oxkeeper
                    app.kubernetes.io/instance: "one"
      containers:
        - name: oxkeeper
          image: "oxkeeper:0.1.5"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            # The pod with the number 0 is server 1.
            - {name: OXKEEPER_MY_ID_OFFSET, value: "1"}
            # The ConfigMap is read-only, so the membership that reconfig commits is stored with the data.
            - {name: OXKEEPER_PERSISTENT_CONF_DIR, value: /data/conf}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports:
            - {name: client, containerPort: 2181}
            - {name: quorum, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: prometheus, containerPort: 7000}
          startupProbe:
            exec: {command: [oxkeeper, healthcheck, --live]}
            timeoutSeconds: 5
            failureThreshold: 720
            periodSeconds: 5
          livenessProbe:
            exec: {command: [oxkeeper, healthcheck, --live]}
            timeoutSeconds: 5
            failureThreshold: 6
            periodSeconds: 10
          readinessProbe:
            exec: {command: [oxkeeper, healthcheck, --ready]}
            timeoutSeconds: 5
            failureThreshold: 3
            periodSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 256Mi
          volumeMounts:
            - {name: data, mountPath: /data, subPath: data}
            - {name: data, mountPath: /datalog, subPath: datalog}
            - {name: logs, mountPath: /logs}
            - {name: config, mountPath: /conf}
        - name: metrics
          image: "dabealu/zookeeper-exporter:latest"
          args: ["-zk-hosts=127.0.0.1:2181", "-listen=0.0.0.0:9141"]
          ports:
            - {name: metrics, containerPort: 9141}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
      volumes:
        - name: config
          configMap: {name: one-oxkeeper}
        - name: logs
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: "8Gi"

---
# Source: oxkeeper/templates/pod-monitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: one-oxkeeper
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: "one"
  podMetricsEndpoints:
    - port: metrics
      interval: 30s

---
# Source: oxkeeper/templates/prometheus.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: one-oxkeeper-prometheus
  namespace: "keepers"
  labels:
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/version: 0.1.5
    helm.sh/chart: oxkeeper-0.1.5
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: "one"
      app.kubernetes.io/component: prometheus
  endpoints:
    - port: prometheus
      interval: 30s
      # One job per ensemble, and instance names that survive a restart.
      relabelings:
        - {action: replace, targetLabel: job, replacement: keepers/one-oxkeeper-prometheus}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
