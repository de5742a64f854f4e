{{- /*
Replaces .Values with a copy in which Bitnami's keys are translated, and sets .Notices. Every manifest includes this first.
Unknown keys are refused here, not by the schema, so that one message can name each of them with its replacement.
*/}}
{{- define "oxkeeper.loadValues" -}}
{{- if not (hasKey . "Notices") }}
  {{- $values := deepCopy (omit .Values) }}
  {{- $rules := .Files.Get "keys.yaml" | fromYaml }}
  {{- $state := dict "root" . "values" $values "rules" $rules "errors" dict "notices" dict }}

  {{- /* Older versions of Bitnami's chart have text in these two keys. */}}
  {{- if kindIs "string" $values.updateStrategy }}
    {{- $_ := set $values "updateStrategy" (dict "type" $values.updateStrategy) }}
  {{- end }}
  {{- if kindIs "string" $values.config }}
    {{- $_ := set $state.errors "config" "expected a map; write each line of zoo.cfg as KEY: VALUE" }}
    {{- $_ := set $values "config" dict }}
  {{- end }}

  {{- include "oxkeeper.translateKeys" (list $state "" (deepCopy $values)) }}
  {{- include "oxkeeper.translatePorts" $state }}
  {{- include "oxkeeper.translateEnvironment" $state }}
  {{- include "oxkeeper.translateResources" $state }}
  {{- include "oxkeeper.translateFipsMode" $state }}
  {{- include "oxkeeper.checkSharedKeys" $state }}

  {{- with $state.errors }}
    {{- fail (print "unsupported values:" (include "oxkeeper.findings" .)) }}
  {{- end }}
  {{- $_ := set . "Values" $values }}
  {{- $_ := set . "Notices" (include "oxkeeper.findings" $state.notices | trim) }}
{{- end }}
{{- end }}

{{- define "oxkeeper.findings" -}}
{{- range $key, $text := . }}
- {{ $key }}: {{ $text }}
{{- end }}
{{- end }}

{{- /* Applies keys.yaml to one level of the values. Takes the state, the level's path and its map. */}}
{{- define "oxkeeper.translateKeys" -}}
{{- $state := index . 0 }}
{{- $prefix := index . 1 }}
{{- $rules := $state.rules }}
{{- $accepted := concat $rules.own $rules.parent $rules.converted ($state.values.parentKeys | default list) }}

{{- range $key, $value := index . 2 }}
  {{- $path := print $prefix $key }}
  {{- if has (toJson $value) (list "null" `""` "[]" "{}") }}
    {{- /* An empty value requests nothing. */}}
  {{- else if contains "." $key }}
    {{- $_ := set $state.errors $path "write it as nested keys" }}
  {{- else if hasKey $rules.renamed $path }}
    {{- $target := get $rules.renamed $path }}
    {{- include "oxkeeper.setValue" (list $state.values (splitList "." $target) $value) }}
    {{- $_ := set $state.notices $path (print "overrides " $target) }}
    {{- include "oxkeeper.checkRenamed" (list $state $path $target $value) }}
  {{- else if has $path $accepted }}
    {{- /* The value stays as it is. */}}
  {{- else if hasKey $rules.ignored $path }}
    {{- $_ := set $state.notices $path (print "ignored: " (get $rules.ignored $path)) }}
  {{- else if hasKey $rules.unsupported $path }}
    {{- $rule := get $rules.unsupported $path }}
    {{- $applies := include "oxkeeper.isOn" (list $state.values (get $rule "if")) }}
    {{- if and $applies (ne (toString $value) (toString $rule.except)) }}
      {{- $_ := set $state.errors $path $rule.fix }}
    {{- end }}
  {{- else if kindIs "map" $value }}
    {{- include "oxkeeper.translateKeys" (list $state (print $path ".") $value) }}
  {{- else }}
    {{- $_ := set $state.errors $path "unknown key; see values.yaml, or list it in parentKeys if a parent chart reads it" }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* The schema does not see a value under its new name. Takes the state, both paths and the value. */}}
{{- define "oxkeeper.checkRenamed" -}}
{{- $state := index . 0 }}
{{- $path := index . 1 }}
{{- $target := index . 2 }}
{{- $value := index . 3 }}
{{- $text := include "oxkeeper.text" $value | trim }}

{{- if regexMatch "(enabled|Token)$" $target }}
  {{- if not (kindIs "bool" $value) }}{{ $_ := set $state.errors $path "expected true or false" }}{{ end }}
{{- else if regexMatch "(whitelist|level|Secrets)$" $target }}
  {{- if regexMatch "[\r\n]" $text }}{{ $_ := set $state.errors $path "expected one line" }}{{ end }}
{{- else if not (regexMatch "^-?[0-9]+%?$" $text) }}
  {{- $_ := set $state.errors $path "expected a number" }}
{{- end }}
{{- end }}

{{- /* Takes a map, a path as a list, and a value. */}}
{{- define "oxkeeper.setValue" -}}
{{- $map := index . 0 }}
{{- $path := index . 1 }}
{{- range initial $path }}
  {{- $_ := set $map . (get $map . | default dict) }}
  {{- $map = get $map . }}
{{- end }}
{{- $_ := set $map (last $path) (index . 2) }}
{{- end }}

{{- /* Takes a map and a dotted path. The empty path is always on. */}}
{{- define "oxkeeper.isOn" -}}
{{- $value := first . }}
{{- range splitList "." (last .) | compact }}
  {{- if kindIs "map" $value }}{{ $value = get $value . }}{{ end }}
{{- end }}
{{- if $value }}yes{{ end }}
{{- end }}

{{- /* Unlike ports.client, Bitnami's container port does not move the service's. */}}
{{- define "oxkeeper.translatePorts" -}}
{{- if and (.values.containerPorts).client (not (.values.service.ports).client) }}
  {{- include "oxkeeper.setValue" (list .values (list "service" "ports" "client") .root.Values.ports.client) }}
{{- end }}
{{- end }}

{{- define "oxkeeper.translateEnvironment" -}}
{{- $variables := .values.extraEnvVars | default list }}
{{- $names := list }}
{{- range $variables }}
  {{- if kindIs "map" . }}{{ $names = append $names (toString .name) }}{{ end }}
{{- end }}

{{- $isReadOnly := (include "oxkeeper.containerContext" .root | fromYaml).readOnlyRootFilesystem }}
{{- range $names }}
  {{- if and $isReadOnly (has (trimSuffix "_FILE" .) $.rules.bitnamiVariables) }}
    {{- $_ := set $.errors (print "extraEnvVars." .) "the pods cannot start with this variable; use config, tls, auth or prometheus" }}
  {{- else if and (regexMatch "^(ZOO_|ALLOW_ANONYMOUS_LOGIN$)" .) (not (hasSuffix "_DIR" .)) }}
    {{- $_ := set $.notices (print "extraEnvVars." .) "the chart writes zoo.cfg; remove the variable, and use config, tls or auth" }}
  {{- end }}
{{- end }}

{{- if and .values.jvmFlags (has "JVMFLAGS" $names) }}
  {{- $_ := set .notices "jvmFlags" "ignored: JVMFLAGS in extraEnvVars overrides it" }}
{{- else if .values.jvmFlags }}
  {{- $_ := set .values "extraEnvVars" (prepend $variables (dict "name" "JVMFLAGS" "value" .values.jvmFlags)) }}
  {{- $_ := set .notices "jvmFlags" "its -D properties apply; options that tune a JVM are ignored" }}
{{- end }}
{{- end }}

{{- /* Helm has already merged values.yaml, so a default can be recognized only by its value. */}}
{{- define "oxkeeper.translateResources" -}}
{{- $default := dict "requests" (dict "cpu" "250m" "memory" "256Mi") "limits" (dict "memory" "1Gi") }}
{{- $resources := .values.resources | default dict }}

{{- with .values.resourcesPreset }}
  {{- if not (hasKey $.rules.presets .) }}
    {{- $_ := set $.errors "resourcesPreset" (print "expected one of " (keys $.rules.presets | sortAlpha | join ", ")) }}
  {{- else if or (empty $resources) (deepEqual $resources $default) }}
    {{- $_ := set $.values "resources" dict }}
    {{- range $name, $range := get $.rules.presets . }}
      {{- include "oxkeeper.setValue" (list $.values (list "resources" "requests" $name) (first $range)) }}
      {{- include "oxkeeper.setValue" (list $.values (list "resources" "limits" $name) (last $range)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $request := ($resources.requests).memory | default 0 }}
{{- $exceedsDefault := gt (include "oxkeeper.bytes" $request | int64) (include "oxkeeper.bytes" $default.limits.memory | int64) }}
{{- if and $exceedsDefault (eq (toString ($resources.limits).memory) $default.limits.memory) }}
  {{- $_ := set $resources.limits "memory" $request }}
  {{- $_ := set .notices "resources.limits.memory" "raised from 1Gi to the request" }}
{{- end }}

{{- range $name, $request := $default.requests }}
  {{- $limit := get ($resources.limits | default dict) $name | default $request }}
  {{- $isDefault := eq (get ($resources.requests | default dict) $name | toString) $request }}
  {{- if and $isDefault (lt (include "oxkeeper.quantity" $limit | float64) (include "oxkeeper.quantity" $request | float64)) }}
    {{- $_ := set $resources.requests $name $limit }}
    {{- $_ := set $.notices (print "resources.requests." $name) (printf "lowered from %s to the limit" $request) }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Up to 0.1.2 this key deferred host name verification, so the certificates of a release that has it may name no pod. */}}
{{- define "oxkeeper.translateFipsMode" -}}
{{- $config := include "oxkeeper.config" (dict "Values" .values) | fromJson }}
{{- $key := "ssl.quorum.hostnameVerification" }}
{{- $hasQuorumTls := and (or .values.tls.secretName .values.tls.quorumSecretName) (ne .values.tls.servers "none") }}

{{- if and $hasQuorumTls (eq (get $config "fips-mode" | trim | lower) "true") (not (hasKey $config $key)) }}
  {{- $_ := set .values.config $key false }}
  {{- $_ := set .notices "config.fips-mode" (printf "any certificate from the servers' CA can join; set config.%s=true once theirs name the pods" $key) }}
{{- end }}
{{- end }}

{{- /* Keys that both charts have, with different meanings. */}}
{{- define "oxkeeper.checkSharedKeys" -}}
{{- $isJavaImage := regexMatch "^(docker[.]io/)?(bitnami[a-z]*|signoz)/zookeeper$" (toString .values.image.repository) }}
{{- if $isJavaImage }}
  {{- $_ := set .errors "image.repository" "this is a ZooKeeper image; name your Oxkeeper image" }}
{{- end }}
{{- if or (and $isJavaImage .values.image.tag) (regexMatch "^3[.].*-debian-[0-9]+-r[0-9]+$" (toString .values.image.tag)) }}
  {{- $_ := set .errors "image.tag" "this is a ZooKeeper version; name the tag of your Oxkeeper image" }}
{{- end }}

{{- /* An Oxkeeper image may have been pushed under this name, so it is not refused. */}}
{{- if eq (base (toString .values.image.repository)) "zookeeper" }}
  {{- $_ := set .notices "image.repository" "this looks like a ZooKeeper image; the pods become ready only with an Oxkeeper image" }}
{{- end }}

{{- if and (eq (toString (.values.networkPolicy).allowExternal) "false") (not (.values.networkPolicy).enabled) }}
  {{- $_ := set .notices "networkPolicy.allowExternal" "ignored: every pod can connect unless you set networkPolicy.enabled" }}
{{- end }}

{{- if and .values.persistence.enabled (not .values.persistence.storageClass) }}
  {{- range $key, $class := pick (.values.global | default dict) "storageClass" "defaultStorageClass" }}
    {{- if $class }}{{ $_ := set $.notices (print "global." $key) "ignored: use persistence.storageClass" }}{{ end }}
  {{- end }}
{{- end }}

{{- if include "oxkeeper.replacesBitnami" .root }}
  {{- /* Annotations can hold another tool's templates, such as Vault's, so they stay as they are. */}}
  {{- range $key, $value := pick .values "podAnnotations" "service" "serviceAccount" }}
    {{- if contains "{{" (toJson $value) }}{{ $_ := set $.notices $key "templates are not rendered here; write the final text" }}{{ end }}
  {{- end }}
  {{- if .values.metrics.enabled }}
    {{- $_ := set .notices "metrics.enabled" "starts an exporter with zk_* names; prometheus.enabled gives the metrics of Bitnami's chart" }}
  {{- end }}
  {{- if not (.values.service.headless).servicenameOverride }}
    {{- $advice := "if clients address single pods as in Bitnami's chart, install with the value headless" }}
    {{- $_ := set .notices "service.headless.servicenameOverride" $advice }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Not empty if a parent chart depends on this one under the alias `zookeeper`. */}}
{{- define "oxkeeper.replacesBitnami" -}}
{{- if eq .Chart.Name "zookeeper" }}yes{{ end }}
{{- end }}
