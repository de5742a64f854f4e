# Follows a ZooKeeper ensemble for an hour. See "In containers" in docs/guide/trial.md.
apiVersion: batch/v1
kind: Job
metadata:
  name: oxkeeper-trial
spec:
  # Each attempt costs the leader a snapshot.
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: trial
          image: oxkeeper:compat
          command: [oxkeeper, trial, --for, 1h, --dir, /trial, /conf/zoo.cfg]
          env:
            # The servers' -D properties.
            - {name: SERVER_JVMFLAGS, value: ""}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /conf}
            - {name: copy, mountPath: /trial}
      volumes:
        - {name: config, configMap: {name: oxkeeper-migration}}
        - {name: copy, emptyDir: {}}
