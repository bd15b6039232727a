{{/* All users as a YAML list, with root first. */}}
{{- define "keelson.users" -}}
{{- with .Values.auth -}}
{{- $root := dict "name" "root" "roles" (list "root") "password" .rootPassword "existingSecret" .existingSecret "existingSecretKey" .existingSecretKey -}}
{{ .enabled | ternary (prepend .users $root) list | toYaml }}
{{- end -}}
{{- end }}

{{/* Takes a user name. The keys of a Secret allow fewer characters. */}}
{{- define "keelson.passwordKey" -}}
{{ regexReplaceAll "[^-._A-Za-z0-9]" . "_" }}-password
{{- end }}

{{/* Takes a user name. Applications mount the Secret of the users, so root has its own. */}}
{{- define "keelson.passwordSuffix" -}}
{{ eq . "root" | ternary "-root" "-users" }}
{{- end }}

{{/* Takes (list $ SUFFIX). The base64 data of a Secret of this release, as it is in the cluster now. */}}
{{- define "keelson.liveSecret" -}}
{{- $ := first . -}}
{{- $name := printf "%s%s" (include "keelson.fullname" $) (last .) -}}
{{ (lookup "v1" "Secret" $.Release.Namespace $name).data | default dict | toYaml }}
{{- end }}

{{/* Not empty if the chart renders its Secrets. `helm upgrade --reuse-values` does not add the defaults of newer values. */}}
{{- define "keelson.createsSecrets" -}}
{{ if ne (toJson .Values.createSecrets) "false" }}true{{ end }}
{{- end }}

{{/*
Takes (list $ SUFFIX), and must precede whatever generates a secret. Without access to the cluster, `lookup` finds nothing,
so a Secret that is in use would look missing. A list tells the two cases apart: the cluster answers with one even if it
is empty or the namespace does not exist yet, and Helm itself needs the permission to list Secrets.
*/}}
{{- define "keelson.requireCluster" -}}
{{- $ := first . -}}
{{- if not (hasKey $.Values "_seesCluster") -}}
  {{- $_ := set $.Values "_seesCluster" (lookup "v1" "Secret" $.Release.Namespace "" | empty | not) -}}
{{- end -}}
{{- if not $.Values._seesCluster -}}
  {{- fail (printf "cannot generate the Secret %s%s without access to the cluster, because it may be in use. For a preview, pass --dry-run=server. With Argo CD or helm template, first create the Secrets, which keeps their current values and protects them from pruning: `helm template %s CHART -n %s -f VALUES --set createSecrets=true --dry-run=server --is-upgrade -s templates/secrets.yaml | kubectl apply -f -`. Then set createSecrets=false" (include "keelson.fullname" $) (last .) $.Release.Name $.Release.Namespace) -}}
{{- end -}}
{{- end }}

{{/* Takes (list $ SUFFIX KEY LENGTH). The base64 value of this key in the cluster, or else a random one. */}}
{{- define "keelson.keptValue" -}}
{{- with get (include "keelson.liveSecret" (slice . 0 2) | fromYaml) (index . 2) -}}
  {{ . }}
{{- else -}}
  {{- include "keelson.requireCluster" (slice . 0 2) -}}
  {{ randAlphaNum (last .) | b64enc }}
{{- end -}}
{{- end }}

{{- define "keelson.clusterSecretName" -}}
{{ .Values.clusterSecret.existingSecret | default (printf "%s-cluster" (include "keelson.fullname" .)) }}
{{- end }}

{{/* The Secret from which clients get ca.crt. */}}
{{- define "keelson.tlsSecretName" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "keelson.fullname" .)) }}
{{- end }}

{{/* The Secret with the server's key. cert-manager cannot write ca.crt to a Secret of its own. */}}
{{- define "keelson.serverTlsSecretName" -}}
{{- if or .Values.tls.existingSecret .Values.tls.certManager.enabled -}}
{{ include "keelson.tlsSecretName" . }}
{{- else -}}
{{ include "keelson.fullname" . }}-server-tls
{{- end -}}
{{- end }}

{{- define "keelson.peerTlsSecretName" -}}
{{ .Values.tls.peerExistingSecret | default (printf "%s-peer-tls" (include "keelson.fullname" .)) }}
{{- end }}

{{/*
The base64 data of the Secrets with the passwords, by suffix. It is cached, because the StatefulSet needs its checksum.
Up to release 0.8.0, root's password is with those of the users. If it is there, it is the current one, also after a rollback.
*/}}
{{- define "keelson.passwords" -}}
{{- if not (hasKey .Values "_passwords") -}}
  {{- $secrets := dict -}}
  {{- $shared := include "keelson.liveSecret" (list $ "-users") | fromYaml -}}
  {{- range include "keelson.users" . | fromYamlArray -}}
    {{- if and (include "keelson.createsSecrets" $) (not (or .existingSecret .noPassword)) -}}
      {{- $key := include "keelson.passwordKey" .name -}}
      {{- $suffix := include "keelson.passwordSuffix" .name -}}
      {{- $password := or (.password | default "" | b64enc) (get $shared $key) (include "keelson.keptValue" (list $ $suffix $key 32)) -}}
      {{- /* Anyone who can read pods sees the checksum, and could test guesses against it without a salt. */ -}}
      {{- $salt := include "keelson.keptValue" (list $ $suffix "checksum-salt" 32) -}}
      {{- $_ := merge $secrets (dict $suffix (dict $key $password "checksum-salt" $salt)) -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set .Values "_passwords" $secrets -}}
{{- end -}}
{{ toYaml .Values._passwords }}
{{- end }}

{{/* The names in each certificate as YAML. The wildcards keep the certificates valid after scaling. */}}
{{- define "keelson.certificateNames" -}}
{{- $name := include "keelson.fullname" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $members := printf "*.%s" (include "keelson.memberDomain" .) -}}
{{- $names := list "localhost" $members (printf "*.%s-headless.%s.svc" $name $namespace) -}}
{{- range $service := list $name (printf "%s-headless" $name) -}}
  {{- range list "" (printf ".%s" $namespace) (printf ".%s.svc" $namespace) (printf ".%s.svc.%s" $namespace $.Values.clusterDomain) -}}
    {{- $names = append $names (print $service .) -}}
  {{- end -}}
{{- end -}}
server:
  dnsNames: {{ concat $names .Values.tls.extraDnsNames | toJson }}
  ipAddresses: {{ prepend .Values.tls.extraIpAddresses "127.0.0.1" | toJson }}
peer:
  dnsNames: {{ list $members | toJson }}
  ipAddresses: []
{{- end }}

{{/*
Takes (list $ SUFFIX TYPE DATA). The volumes outlive `helm uninstall`, so the Secrets that belong to their data do too.
*/}}
{{- define "keelson.keptSecret" }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "keelson.metadata" (slice . 0 2) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    {{- /* With createSecrets=false, Argo CD finds the release's labels on a Secret that the chart does not render. */}}
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
type: {{ index . 2 }}
data:
  {{- index . 3 | toYaml | nindent 2 }}
{{- end }}
