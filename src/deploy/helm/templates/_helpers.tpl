{{- define "keelson.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end }}

{{/* At most 52 characters, because a StatefulSet adds 11 to make a label value. */}}
{{- define "keelson.fullname" -}}
{{- $name := include "keelson.name" . -}}
{{- $joined := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{ .Values.fullnameOverride | default $joined | replace "." "-" | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* Each pod's DNS name is its name followed by this domain. */}}
{{- define "keelson.memberDomain" -}}
{{ include "keelson.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "keelson.scheme" -}}
{{ .Values.tls.enabled | ternary "https" "http" }}
{{- end }}

{{/* The container port of REST and the console. */}}
{{- define "keelson.httpPort" -}}
{{ .Values.tls.clientCertAuth | ternary 2382 2379 }}
{{- end }}

{{- define "keelson.releaseLabels" -}}
app.kubernetes.io/name: {{ include "keelson.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "keelson.memberLabels" -}}
{{ include "keelson.releaseLabels" . }}
app.kubernetes.io/component: member
{{- end }}

{{- define "keelson.labels" -}}
{{ include "keelson.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Takes (list $ SUFFIX). It ends with the labels, so that the caller can add some. */}}
{{- define "keelson.metadata" -}}
{{- $ := first . -}}
name: {{ include "keelson.fullname" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "keelson.labels" $ | nindent 2 }}
{{- end }}

{{- define "keelson.serviceAccountName" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "keelson.fullname" .) "default") }}
{{- end }}

{{/* Settings shared by the member pods and the hook's pod. */}}
{{- define "keelson.podSpec" -}}
{{- /* Members need their own token only to fetch the keys of the Kubernetes API server. */ -}}
automountServiceAccountToken: {{ and (hasSuffix "statefulset.yaml" .Template.Name) (contains "/var/run/secrets/kubernetes.io/serviceaccount/" (include "keelson.applyFile" .)) }}
{{- /* A Service named keelson would add variables such as KEELSON_PORT, which look like settings. */}}
enableServiceLinks: false
securityContext:
  {{- include "keelson.securityContext" .Values.podSecurityContext | nindent 2 }}
{{- $pullSecrets := list }}
{{- range concat (.Values._global.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) }}
{{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- with uniq $pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "keelson.image" -}}
{{- with .Values.image -}}
image: {{ print (include "keelson.repository" $) (empty .digest | ternary (print ":" (.tag | default $.Chart.AppVersion)) (print "@" .digest)) | quote }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "keelson.container" -}}
{{ include "keelson.image" . }}
securityContext:
  {{- include "keelson.securityContext" .Values.securityContext | nindent 2 }}
{{- end }}

{{/*
The contents of --apply-file. Members without a file change nothing, so removing the last entry takes a file that lists
nothing. There is none only if it could override a file from the extra values.
*/}}
{{- define "keelson.applyFile" -}}
{{- $file := dict -}}
{{- if .Values.auth.enabled -}}
  {{- $users := list -}}
  {{- range include "keelson.users" . | fromYamlArray -}}
    {{- $password := .noPassword | default false | ternary (dict "noPassword" true) (dict "passwordFile" (print "/etc/keelson/secrets/" (include "keelson.passwordKey" .name))) -}}
    {{- $users = append $users (merge (dict "name" .name "roles" (.roles | default list)) $password) -}}
  {{- end -}}
  {{- $file = dict "authentication" true "roles" .Values.auth.roles "users" $users -}}
  {{- range .Values.auth.issuers -}}
    {{- $issuer := omit . "existingSecret" "existingSecretKey" -}}
    {{- if .existingSecret -}}
      {{- $_ := set $issuer "clientSecretFile" (print "/etc/keelson/secrets/issuers/" .name) -}}
    {{- end -}}
    {{- $_ := set $file "issuers" (append ($file.issuers | default list) $issuer) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.protectedPrefixes -}}
  {{- $_ := set $file "protectedPrefixes" . -}}
{{- end -}}
{{- with .Values.quotas -}}
  {{- $_ := set $file "quotas" . -}}
{{- end -}}
{{- if .Values.backup.to -}}
  {{- $backup := pick .Values.backup "to" "schedule" "keep" "maxAge" -}}
  {{- /* Helm reads an unquoted off as false. Without logInterval, a member would archive the log. */ -}}
  {{- if kindIs "bool" $backup.schedule }}{{ $_ := set $backup "schedule" "off" }}{{ end -}}
  {{- $_ := set $backup "logInterval" (.Values.backup.logInterval | default "off") -}}
  {{- $_ := set $file "backup" $backup -}}
{{- end -}}
{{- $mayHaveOwn := or .Values.extraEnvFrom (regexMatch "(?i)(apply|config).file" (toJson (list .Values.extraArgs .Values.extraEnv))) -}}
{{- if or $file (not $mayHaveOwn) }}{{ toYaml $file }}{{ end -}}
{{- end }}

{{/* The file of the revision that this one replaces. It is empty without access to the cluster. */}}
{{- define "keelson.liveApplyFile" -}}
{{ dig "data" "apply.yaml" "" (lookup "v1" "ConfigMap" .Release.Namespace (include "keelson.fullname" .)) }}
{{- end }}

{{/* The names of the users that this revision removes from the file, as text. */}}
{{- define "keelson.removedUsers" -}}
{{- $names := list -}}
{{- if include "keelson.applyFile" . -}}
  {{- range (include "keelson.liveApplyFile" . | fromYaml).users }}{{ $names = append $names .name }}{{ end -}}
{{- end -}}
{{- range .Values.auth.users }}{{ $names = without $names .name }}{{ end -}}
{{ without $names "root" | join ", " }}
{{- end }}

{{/* Prints a string or a whole number. Helm would print a large number with an exponent. */}}
{{- define "keelson.text" -}}
{{ kindIs "string" . | ternary . (int64 .) }}
{{- end }}

{{/* The contents of --restore-from-file. */}}
{{- define "keelson.restoreFile" -}}
{{ .Values.restoreFrom }}
{{- range $name, $value := .Values.restorePoint }}
{{- if $value }}
{{ kebabcase $name }}={{ include "keelson.text" $value }}
{{- end }}
{{- end }}
{{- end }}
