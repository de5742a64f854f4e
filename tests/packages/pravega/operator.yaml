# Stands in for Pravega's operator 0.2.15: the names, labels, volumes and settings that it gives an ensemble.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: zookeeperclusters.zookeeper.pravega.io}
spec:
  group: zookeeper.pravega.io
  names: {kind: ZookeeperCluster, plural: zookeeperclusters}
  scope: Namespaced
  versions: [{name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
apiVersion: zookeeper.pravega.io/v1beta1
kind: ZookeeperCluster
metadata: {name: $name, finalizers: [cleanUpZookeeperPVC]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: solr-operator-zookeeper-operator}
spec:
  selector: {matchLabels: {name: operator}}
  template:
    metadata: {labels: {name: operator}}
    spec: {containers: [{name: operator, image: operator}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: $name-configmap, ownerReferences: [$owner]}
data:
  # Only the timeouts are longer than the operator's.
  zoo.cfg: |
    4lw.commands.whitelist=cons, envi, conf, crst, srvr, stat, mntr, ruok
    dataDir=/data
    standaloneEnabled=false
    reconfigEnabled=true
    skipACL=yes
    tickTime=2000
    initLimit=30
    syncLimit=15
    maxSessionTimeout=120000
    snapCount=10000
    quorumListenOnAllIPs=false
    dynamicConfigFile=/data/zoo.cfg.dynamic
---
apiVersion: v1
kind: Service
metadata: {name: $name-headless, labels: {app: $name, headless: "true"}, ownerReferences: [$owner]}
spec: {clusterIP: None, selector: {app: $name}, ports: [{name: tcp-client, port: 2181}, {name: tcp-metrics, port: 7000}]}
---
apiVersion: v1
kind: Service
metadata: {name: $name-client, ownerReferences: [$owner]}
spec: {selector: {app: $name}, ports: [{name: tcp-client, port: 2181}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: $name, ownerReferences: [$owner]}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: $name}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $name, ownerReferences: [$owner]}
spec:
  replicas: 3
  serviceName: $name-headless
  selector: {matchLabels: {app: $name}}
  volumeClaimTemplates: [$claim]
  template:
    metadata: {labels: {app: $name, kind: ZookeeperMember}}
    spec:
      containers:
        - name: zookeeper
          image: zookeeper
          command: [zkServer.sh, start]
          readinessProbe: {exec: {command: [zkServer.sh, ready]}}
          volumeMounts: [{name: data, mountPath: /data}, {name: conf, mountPath: /conf}]
      # A claim replaces the volume of the same name.
      volumes: [{name: conf, configMap: {name: $name-configmap}}, {name: data, emptyDir: {}}]
