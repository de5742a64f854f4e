{{- include "oxkeeper.loadValues" . -}}
# For clients: only servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxkeeper.name" . }}
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    {{- if include "oxkeeper.plain" . }}
    - {name: client, port: {{ (.Values.service.ports).client | default .Values.ports.client }}, targetPort: client}
    {{- end }}
    {{- if include "oxkeeper.secure" . }}
    - {name: secure-client, port: {{ (.Values.service.ports).tls | default .Values.ports.secureClient }}, targetPort: secure-client}
    {{- end }}
---
{{- $labels := dict }}
{{- if .Values.persistence.layout }}
{{- /* Existing monitors select the operator's service by these labels, and its port by name. */}}
{{- $labels = dict "app" (include "oxkeeper.name" .) "headless" "true" }}
{{- end }}
# For the servers among each other: they have to find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxkeeper.headlessName" . }}
  {{- include "oxkeeper.metadata" (dict "root" . "labels" $labels "annotations" (.Values.service.headless).annotations) | nindent 2 }}
spec: {{- include "oxkeeper.headlessSpec" . }}

{{- /* Parent charts connect to Bitnami's name for it, unless they already provide a service with that name. */}}
{{- $alias := printf "%s-headless" (include "oxkeeper.name" .) }}
{{- if and (include "oxkeeper.replacesBitnami" .) (not (.Values.service.headless).servicenameOverride) }}
{{- $existing := lookup "v1" "Service" .Release.Namespace $alias }}
{{- if or (not $existing) (dig "metadata" "annotations" "oxkeeper/alias-of" "" $existing) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $alias }}
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" (dict "oxkeeper/alias-of" (include "oxkeeper.headlessName" .))) | nindent 2 }}
spec: {{- include "oxkeeper.headlessSpec" . }}
{{- end }}
{{- end }}

{{- define "oxkeeper.headlessSpec" }}
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    {{- if include "oxkeeper.plain" . }}
    - {name: client, port: {{ .Values.ports.client }}, targetPort: client}
    {{- end }}
    {{- if include "oxkeeper.secure" . }}
    - {name: secure-client, port: {{ .Values.ports.secureClient }}, targetPort: secure-client}
    {{- end }}
    - {name: quorum, port: {{ .Values.ports.quorum }}, targetPort: quorum}
    - {name: election, port: {{ .Values.ports.election }}, targetPort: election}
    {{- if and .Values.persistence.layout (.Values.prometheus).enabled }}
    - {name: tcp-metrics, port: {{ .Values.prometheus.port }}}
    {{- end }}
{{- end }}
