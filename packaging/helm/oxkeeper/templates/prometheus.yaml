{{- include "oxkeeper.loadValues" . -}}
{{- if (.Values.prometheus).enabled }}
{{- $name := printf "%s-prometheus" (include "oxkeeper.name" .) }}
# Includes servers that are not ready: their metrics say why.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "oxkeeper.metadata" (dict "root" . "labels" (dict "app.kubernetes.io/component" "prometheus")) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    - {name: prometheus, port: {{ .Values.prometheus.port }}, targetPort: prometheus}
{{- with .Values.prometheus.monitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ . }}
metadata:
  name: {{ $name }}
  {{- include "oxkeeper.metadata" (dict "root" $ "labels" $.Values.prometheus.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "oxkeeper.selector" $ | nindent 6 }}
  {{- if eq . "ServiceMonitor" }}
      app.kubernetes.io/component: prometheus
  endpoints:
  {{- else }}
  podMetricsEndpoints:
  {{- end }}
    - port: prometheus
      {{- with $.Values.prometheus.interval }}
      interval: {{ . }}
      {{- end }}
      # One job per ensemble, and instance names that survive a restart.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $.Release.Namespace }}/{{ $name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
