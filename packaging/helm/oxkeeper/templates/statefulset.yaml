apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "oxkeeper.name" . }}
  labels: {{- include "oxkeeper.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ include "oxkeeper.name" . }}-servers
  # All at once: the first is ready only with a second one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "oxkeeper.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "oxkeeper.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{- toYaml . | nindent 8 }}{{- end }}
      annotations:
        # Another configuration starts the servers again, one after the other.
        checksum/config: {{ include "oxkeeper.checksum" . }}
        {{- with .Values.podAnnotations }}{{- toYaml . | nindent 8 }}{{- end }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "oxkeeper.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: oxkeeper
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | include "oxkeeper.text" }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            # The pod with the number 0 is server 1.
            - {name: OXKEEPER_MY_ID_OFFSET, value: "1"}
            # The ConfigMap is read-only, so the membership that reconfig commits is stored with the data.
            - {name: OXKEEPER_PERSISTENT_CONF_DIR, value: /data/conf}
            {{- if (.Values.auth).secretName }}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: JVMFLAGS, value: "-Djava.security.auth.login.config=/auth/jaas.conf -Dpod.host=$(POD_NAME).{{ include "oxkeeper.domain" . }}"}
            {{- end }}
            {{- if (.Values.auth).kerberos }}
            - {name: KRB5_CONFIG, value: /auth/krb5.conf}
            {{- end }}
          ports:
            {{- if include "oxkeeper.plain" . }}
            - {name: client, containerPort: {{ .Values.ports.client }}}
            {{- end }}
            {{- if include "oxkeeper.secure" . }}
            - {name: secure-client, containerPort: {{ .Values.ports.secureClient }}}
            {{- end }}
            - {name: quorum, containerPort: {{ .Values.ports.quorum }}}
            - {name: election, containerPort: {{ .Values.ports.election }}}
            {{- if (.Values.prometheus).enabled }}
            - {name: prometheus, containerPort: {{ .Values.prometheus.port }}}
            {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          {{- with .Values.probes }}
          startupProbe:
            exec: {command: [oxkeeper, healthcheck, --live]}
            timeoutSeconds: {{ .timeoutSeconds }}
            {{- toYaml .startup | nindent 12 }}
          livenessProbe:
            exec: {command: [oxkeeper, healthcheck, --live]}
            timeoutSeconds: {{ .timeoutSeconds }}
            {{- toYaml .liveness | nindent 12 }}
          readinessProbe:
            exec: {command: [oxkeeper, healthcheck, --ready]}
            timeoutSeconds: {{ .timeoutSeconds }}
            {{- toYaml .readiness | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /conf}
            - {name: data, mountPath: /data, subPath: data}
            - {name: data, mountPath: /datalog, subPath: datalog}
            - {name: logs, mountPath: /logs}
            {{- if (.Values.auth).secretName }}
            - {name: auth, mountPath: /auth, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if .Values.tls.quorumSecretName }}
            - {name: quorum-tls, mountPath: /quorum-tls, readOnly: true}
            {{- end }}
        {{- if .Values.metrics.enabled }}
        - name: metrics
          image: {{ .Values.metrics.image }}
          args: ["-zk-hosts=127.0.0.1:{{ .Values.ports.client }}", "-listen=0.0.0.0:{{ .Values.metrics.port }}"]
          ports:
            - {name: metrics, containerPort: {{ .Values.metrics.port }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "oxkeeper.name" . }}}
        - name: logs
          emptyDir: {}
        {{- with (.Values.auth).secretName }}
        - name: auth
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.tls.quorumSecretName }}
        - name: quorum-tls
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
