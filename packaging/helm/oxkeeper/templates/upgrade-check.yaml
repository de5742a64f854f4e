{{- include "oxkeeper.loadValues" . -}}
{{- /*
Helm applies the ConfigMap before the StatefulSet. If the API server then refused the pod template, a restarted container would get a
configuration that does not fit its volumes. This copy without replicas is refused first.
*/}}
{{- if .Release.IsUpgrade }}
{{- $template := include "oxkeeper.podTemplate" . | fromYaml }}
{{- $selector := dict "oxkeeper/upgrade-check" (include "oxkeeper.name" .) }}
{{- $_ := merge $template.metadata.labels $selector }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  # Helm deletes whatever has this name, so it must not be a likely name of another release.
  name: {{ include "oxkeeper.name" . }}-upgrade-hook
  {{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
spec:
  replicas: 0
  serviceName: {{ include "oxkeeper.headlessName" . }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template: {{- toYaml $template | nindent 4 }}
  {{- with include "oxkeeper.claimTemplates" . }}
  volumeClaimTemplates: {{- . | nindent 4 }}
  {{- end }}
{{- end }}
