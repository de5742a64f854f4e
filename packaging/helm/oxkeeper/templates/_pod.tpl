{{- /* What the servers' pods and the backup's have in common. */}}

{{- define "oxkeeper.podSettings" -}}
{{- $account := .Values.serviceAccount | default dict -}}
automountServiceAccountToken: {{ $account.automountServiceAccountToken | default false }}
{{- with include "oxkeeper.account" . }}
serviceAccountName: {{ . }}
{{- end }}
enableServiceLinks: false
terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
{{- $defaults := dict "runAsNonRoot" true "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000 }}
{{- $defaults = merge $defaults (dict "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault")) }}
securityContext: {{- include "oxkeeper.context" (list . $defaults .Values.podSecurityContext) | nindent 2 }}
{{- with concat ((.Values.global).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
imagePullSecrets:
{{- range . }}
- name: {{ if kindIs "map" . }}{{ quote .name }}{{ else }}{{ quote . }}{{ end }}
{{- end }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" "schedulerName" "hostAliases" "dnsPolicy" "dnsConfig" }}
{{- if $value }}
{{ tpl (dict $key $value | toYaml) $ }}
{{- end }}
{{- end }}
{{- end }}

{{- define "oxkeeper.account" -}}
{{- if (.Values.serviceAccount).name }}{{ .Values.serviceAccount.name }}{{ else if (.Values.serviceAccount).create }}{{ include "oxkeeper.name" . }}{{ end }}
{{- end }}

{{- define "oxkeeper.containerSettings" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion | include "oxkeeper.text" }}
{{- $image := print .Values.image.repository ":" $tag }}
{{- with .Values.image.digest }}{{ $image = print $.Values.image.repository "@" . }}{{ end -}}
image: {{ include "oxkeeper.image" (list . .Values.image.registry $image) }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- include "oxkeeper.containerContext" . | nindent 2 }}
{{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret }}
envFrom:
  {{- with .Values.extraEnvVarsCM }}
  - configMapRef: {name: {{ tpl . $ | quote }}}
  {{- end }}
  {{- with .Values.extraEnvVarsSecret }}
  - secretRef: {name: {{ tpl . $ | quote }}}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Takes the root, a registry and an image. global.imageRegistry, or else that registry, replaces the one that the image names. */}}
{{- define "oxkeeper.image" -}}
{{- $image := last . }}
{{- with ((first .).Values.global).imageRegistry | default (index . 1) }}
{{- $image = print (trimSuffix "/" .) "/" (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $image "") }}
{{- end }}
{{- quote $image }}
{{- end }}

{{- define "oxkeeper.containerContext" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- include "oxkeeper.context" (list . $defaults .Values.containerSecurityContext) }}
{{- end }}

{{- /* A security context: the defaults with the user's overrides. OpenShift assigns the IDs itself, and refuses fixed ones. */}}
{{- define "oxkeeper.context" -}}
{{- $root := index . 0 }}{{ $context := index . 1 }}
{{- range $key, $value := index . 2 }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $context $key }}{{ else }}{{ $_ := set $context $key $value }}{{ end }}
{{- end }}
{{- $adapt := ((($root.Values.global).compatibility).openshift).adaptSecurityContext | default "auto" }}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") ($root.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
{{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}
{{- end }}
{{- if eq (toString $context.enabled) "false" }}{}{{ else }}{{ omit $context "enabled" | toYaml }}{{ end }}
{{- end }}

{{- /* Takes the root and the name of the pod whose credentials to use. */}}
{{- define "oxkeeper.env" -}}
{{- $pod := last . }}
{{- with first . }}
{{- if (.Values.auth).secretName }}
{{- /* Leaves JVMFLAGS to extraEnvVars. */}}
- {name: _JAVA_OPTIONS, value: "-Djava.security.auth.login.config=/auth/jaas.conf -Dpod.host={{ $pod }}.{{ include "oxkeeper.domain" . }}"}
{{- end }}
{{- if (.Values.auth).kerberos }}
- {name: KRB5_CONFIG, value: /auth/krb5.conf}
{{- end }}
{{- if include "oxkeeper.secretOptions" . }}
- {name: JDK_JAVA_OPTIONS, valueFrom: {secretKeyRef: {name: {{ include "oxkeeper.name" . }}-options, key: options}}}
{{- end }}
{{- if .Values.extraEnvVars }}
{{ tpl (toYaml .Values.extraEnvVars) . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "oxkeeper.mounts" -}}
- {name: config, mountPath: /conf}
{{- if (.Values.auth).secretName }}
- {name: auth, mountPath: /auth, readOnly: true}
{{- end }}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /tls, readOnly: true}
{{- end }}
{{- if .Values.tls.quorumSecretName }}
- {name: quorum-tls, mountPath: /quorum-tls, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ tpl (toYaml .) $ }}
{{- end }}
{{- end }}

{{- define "oxkeeper.volumes" -}}
- name: config
  configMap: {name: {{ include "oxkeeper.name" . }}}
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
{{- with .Values.extraVolumes }}
{{ tpl (toYaml .) $ }}
{{- end }}
{{- end }}

{{- /* The spec of a claim. The class "-" turns dynamic provisioning off. */}}
{{- define "oxkeeper.claim" -}}
accessModes: {{ .accessModes | default (list "ReadWriteOnce") | toJson }}
{{- with .storageClass }}
storageClassName: {{ ternary "" . (eq . "-") | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .size | default "8Gi" | include "oxkeeper.text" | quote }}
{{- end }}
