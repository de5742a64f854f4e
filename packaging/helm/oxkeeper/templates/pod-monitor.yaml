{{- include "oxkeeper.loadValues" . -}}
{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "oxkeeper.name" . }}
  {{- include "oxkeeper.metadata" (dict "root" . "labels" .Values.metrics.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "oxkeeper.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.metrics.podMonitor.interval }}
{{- end }}
