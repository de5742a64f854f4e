{{- include "oxkeeper.loadValues" . -}}
{{- if and .Values.disruptionBudget.enabled (gt (int .Values.replicaCount) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "oxkeeper.name" . }}
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: {{ include "oxkeeper.maxUnavailable" . }}
  selector:
    matchLabels: {{- include "oxkeeper.selector" . | nindent 6 }}
{{- end }}
