# Checks the volumes of the running pod zk-2. See "Kubernetes" in docs/guide/migrate-containers.md.
# Adapt the pod's name, its user, its claims, and the paths at which it mounts them.
apiVersion: batch/v1
kind: Job
metadata:
  name: oxkeeper-check
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      # Pods share a ReadWriteOnce claim only on one node.
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {statefulset.kubernetes.io/pod-name: zk-2}
      # No fsGroup, which would change the permissions of the server's files.
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
        # On nodes with SELinux, set the pod's own level. With any other, the Job relabels the
        # volumes, and the running server can no longer use its files.
        # seLinuxOptions: {level: "s0:c123,c456"}
      containers:
        - name: check
          image: oxkeeper:compat
          # With reconfigEnabled=true, the check needs a configuration directory that a server could write to.
          command: [sh, -ec, 'cp /migration/* /conf; exec oxkeeper check "$@" /conf/zoo.cfg', check]
          # Options of the check, such as [--rollback, --to, 3.8.4] or [--accept, flags].
          args: []
          env:
            # The -D properties that the server will be given.
            - {name: SERVER_JVMFLAGS, value: ""}
          # The limit that the server will have. The check judges the tree against it.
          resources: {limits: {memory: 1Gi}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /migration}
            - {name: copy, mountPath: /conf}
            # The check writes nothing here, but fails unless a server could.
            - {name: data, mountPath: /data}
            - {name: datalog, mountPath: /datalog}
      volumes:
        - {name: config, configMap: {name: oxkeeper-migration}}
        - {name: copy, emptyDir: {}}
        - {name: data, persistentVolumeClaim: {claimName: data-zk-2}}
        # Remove this and its mount if the pod has no claim for dataLogDir.
        - {name: datalog, persistentVolumeClaim: {claimName: datalog-zk-2}}
