{{- include "oxkeeper.loadValues" . -}}
{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "oxkeeper.name" . }}
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "oxkeeper.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Only the servers and the backup reach the quorum and election ports.
    - from:
        - podSelector:
            matchLabels: {{- include "oxkeeper.selector" . | nindent 14 }}
        {{- if (.Values.backup).enabled }}
        - podSelector:
            matchLabels: {{- include "oxkeeper.backupSelector" . | nindent 14 }}
        {{- end }}
    - ports:
        {{- if include "oxkeeper.plain" . }}
        - port: {{ .Values.ports.client }}
        {{- end }}
        {{- if include "oxkeeper.secure" . }}
        - port: {{ .Values.ports.secureClient }}
        {{- end }}
      {{- if eq (toString .Values.networkPolicy.allowExternal) "false" }}
      from:
        - podSelector:
            matchLabels: { {{- include "oxkeeper.name" . }}-client: "true"}
      {{- end }}
    {{- if (.Values.prometheus).enabled }}
    - ports: [port: {{ .Values.prometheus.port }}]
    {{- end }}
    {{- if .Values.metrics.enabled }}
    - ports: [port: {{ .Values.metrics.port }}]
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}{{- tpl (toYaml .) $ | nindent 4 }}{{- end }}
{{- end }}
