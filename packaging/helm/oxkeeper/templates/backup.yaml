{{- include "oxkeeper.loadValues" . -}}
{{- /* Differs from the servers' selector, so that their services and disruption budget do not count this pod. */}}
{{- define "oxkeeper.backupSelector" -}}
app.kubernetes.io/name: {{ include "oxkeeper.appName" . }}-backup
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- if (.Values.backup).enabled }}
{{- $name := printf "%s-backup" (include "oxkeeper.name" .) }}
{{- $persistence := .Values.backup.persistence | default dict }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  # An archive has one writer.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "oxkeeper.backupSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "oxkeeper.backupSelector" . | nindent 8 }}
        {{- with include "oxkeeper.commonLabels" . }}{{- . | nindent 8 }}{{- end }}
      annotations:
        checksum/config: {{ include "oxkeeper.checksum" . }}
    spec:
      {{- include "oxkeeper.podSettings" . | nindent 6 }}
      containers:
        - name: backup
          {{- include "oxkeeper.containerSettings" . | nindent 10 }}
          command: [oxkeeper, backup, --follow, --keep, {{ .Values.backup.keep | default "7d" | quote }}, /conf/zoo.cfg, /backup/archive]
          {{- with .Values.backup.extraArgs }}
          args: {{ toStrings . | toJson }}
          {{- end }}
          {{- with include "oxkeeper.env" (list . (printf "%s-0" (include "oxkeeper.name" .))) }}
          env: {{- trim . | nindent 12 }}
          {{- end }}
          resources: {{- .Values.backup.resources | default .Values.resources | toYaml | nindent 12 }}
          volumeMounts:
            - {name: backup, mountPath: /backup}
            {{- include "oxkeeper.mounts" . | nindent 12 }}
      volumes:
        - name: backup
          persistentVolumeClaim: {claimName: {{ $persistence.existingClaim | default $name }}}
        {{- include "oxkeeper.volumes" . | nindent 8 }}
{{- if not $persistence.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec: {{- include "oxkeeper.claim" $persistence | nindent 2 }}
{{- end }}
{{- end }}
