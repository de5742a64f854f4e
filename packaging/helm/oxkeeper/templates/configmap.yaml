{{- include "oxkeeper.loadValues" . -}}
{{- include "oxkeeper.check" . }}
{{- include "oxkeeper.checkCluster" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "oxkeeper.name" . }}
  {{- /* Helm does not print the notes of a dependency. */}}
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" (dict "oxkeeper/notices" (.Notices | default nil))) | nindent 2 }}
data:
  zoo.cfg: |
    {{- include "oxkeeper.zoo.cfg" . | nindent 4 }}
{{- with include "oxkeeper.secretOptions" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "oxkeeper.name" $ }}-options
  {{- include "oxkeeper.metadata" (dict "root" $) | nindent 2 }}
data:
  options: {{ b64enc . }}
{{- end }}
