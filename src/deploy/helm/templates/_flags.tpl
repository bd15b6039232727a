{{/* A member's flags as a YAML list, without extraArgs. */}}
{{- define "keelson.flags" -}}
{{- $name := include "keelson.fullname" . -}}
{{- $domain := include "keelson.memberDomain" . -}}
{{- $scheme := include "keelson.scheme" . -}}
{{- $v := .Values -}}
- --name=$(POD_NAME)
- --peers=srv:_peer._tcp.{{ $domain }}
- --cluster-size=$(CLUSTER_SIZE)
- --cluster-secret-file=/etc/keelson/secrets/cluster-secret
- --admin-token-file=/etc/keelson/secrets/admin-token
- --restore-from-file=/etc/keelson/config/restore-from
- --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
- --listen-metrics-urls=http://0.0.0.0:2381
- --initial-advertise-peer-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2380
{{- if $v.tls.enabled }}
- --certs-dir=/etc/keelson/tls
- --client-cert-auth={{ $v.tls.clientCertAuth }}
{{- /* A pod's address changes before DNS is updated. Its certificate and the cluster secret identify it. */}}
- --peer-skip-client-san-verification
{{- end }}
{{- if $v.tls.clientCertAuth }}
- --listen-client-http-urls=https://0.0.0.0:2382
- --http-client-cert-auth=false
{{- end }}
{{- if include "keelson.applyFile" . }}
- --apply-file=/etc/keelson/config/apply.yaml
{{- end }}
{{- /* Without the flag, a member would check the destinations of the apply file. */}}
{{- if eq (toJson $v.backup.preventEmptyStart) "false" }}
- --prevent-empty-start=
{{- else if $v.backup.to }}
- {{ print "--prevent-empty-start=" (join "," $v.backup.to) | quote }}
{{- end }}
{{- if $v.encryption.existingSecret }}
- --encryption-key-file=/etc/keelson/keys/master-key
{{- end }}
{{- with $v.encryption.kmsEndpoint }}
- {{ print "--encryption-kms-endpoint=" . | quote }}
{{- end }}
{{- if $v.encryption.oldExistingSecret }}
- --encryption-old-key-file=/etc/keelson/keys/old-master-key
{{- end }}
{{- with $v.encryption.oldKmsEndpoint }}
- {{ print "--encryption-old-kms-endpoint=" . | quote }}
{{- end }}
{{- with $v.backup.recipients }}
- {{ print "--backup-recipient=" (join "," .) | quote }}
{{- end }}
{{- if $v.restoreIdentitySecret }}
- --restore-identity-file=/etc/keelson/keys/identity
{{- end }}
{{- with $v.standby }}
{{- with .endpoints }}
- {{ print "--standby-of=" (join "," .) | quote }}
{{- end }}
{{- if .caSecret }}
- --standby-cacert=/etc/keelson/standby/ca.crt
{{- end }}
{{- if .certSecret }}
- --standby-cert=/etc/keelson/standby/tls.crt
- --standby-key=/etc/keelson/standby/tls.key
{{- end }}
{{- with .user }}
- {{ print "--standby-user=" . | quote }}
- --standby-password-file=/etc/keelson/standby/password
{{- end }}
{{- end }}
{{- with $v.s3.endpoint }}
- {{ print "--s3-endpoint=" . | quote }}
{{- end }}
{{- with $v.s3.region }}
- {{ print "--s3-region=" . | quote }}
{{- end }}
{{- with $v.leaderPriority }}
- --leader-priority={{ range $ordinal, $priority := . }}{{ if $ordinal }},{{ end }}{{ $name }}-{{ $ordinal }}={{ int $priority }}{{ end }}
{{- end }}
{{- /* A flag is left out at its default, so that a variable in extraEnv or extraEnvFrom can set it. */}}
{{- range list
  (list "s3-addressing-style" $v.s3.addressingStyle "auto")
  (list "auto-compaction-mode" $v.autoCompaction.mode "periodic")
  (list "auto-compaction-retention" $v.autoCompaction.retention "0")
  (list "quota-backend-bytes" $v.quotaBackendBytes "0")
  (list "log-level" $v.logLevel "info") }}
{{- $text := include "keelson.text" (index . 1) }}
{{- if ne $text (last .) }}
- {{ printf "--%s=%s" (first .) $text | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ VARIABLE). The flag of the chart that overrides this variable, if any. */}}
{{- define "keelson.overridingFlag" -}}
{{- $flag := regexReplaceAll "^(?:ETCD|KEELSON)_" (last . | toString) "--" | lower | replace "_" "-" -}}
{{- /* Commands in `kubectl exec` read KEELSON_CERTS_DIR too. */ -}}
{{- if and (hasPrefix "--" $flag) (ne $flag "--certs-dir") (contains (print $flag "=") (include "keelson.flags" (first .))) -}}
{{ $flag }}
{{- end -}}
{{- end }}
