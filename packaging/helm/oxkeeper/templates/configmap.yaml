{{- include "oxkeeper.check" . }}
{{- include "oxkeeper.checkCluster" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "oxkeeper.name" . }}
  labels: {{- include "oxkeeper.labels" . | nindent 4 }}
data:
  zoo.cfg: |
    {{- include "oxkeeper.zoo.cfg" . | nindent 4 }}
{{- with include "oxkeeper.secretOptions" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "oxkeeper.name" $ }}-options
  labels: {{- include "oxkeeper.labels" $ | nindent 4 }}
data:
  options: {{ b64enc . }}
{{- end }}
