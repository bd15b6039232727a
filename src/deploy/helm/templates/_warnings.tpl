{{/* Values that have no effect. They fail an installation or upgrade only if they should protect something: see checks.yaml. */}}
{{- define "keelson.warnings" -}}
{{- $v := .Values }}
{{- if not (dig "enabled" true (pick $v "enabled")) }}
WARNING: enabled is false, but the chart is being installed; name this value as the condition of the dependency in the parent chart.
{{- end }}
{{- if and $v.tls.existingSecret (or $v.tls.extraDnsNames $v.tls.extraIpAddresses $v.tls.certManager.issuerRef) }}
WARNING: tls.extraDnsNames, tls.extraIpAddresses and tls.certManager.issuerRef do not apply to tls.existingSecret; remove them.
{{- end }}
{{- if and $v.tls.existingSecret $v.tls.peerExistingSecret $v.tls.certManager.enabled }}
WARNING: tls.certManager has no certificate to issue; remove it, or one of the existing Secrets.
{{- end }}
{{- if and (ne (int $v.service.httpPort) 2382) (not $v.tls.clientCertAuth) }}
WARNING: service.httpPort has no effect without tls.clientCertAuth=true; the console and REST use service.port.
{{- end }}
{{- if and $v.serviceAccount.annotations (not $v.serviceAccount.create) }}
WARNING: serviceAccount.annotations has no effect without serviceAccount.create=true; annotate the existing account instead.
{{- end }}
{{- range list "schedule" "logInterval" }}
{{- if and (not $v.backup.to) (has (get $v.backup . | toString) (list "off" "false")) }}
WARNING: backup.{{ . }} has no effect without a destination in backup.to.
{{- end }}
{{- end }}
{{- range $name, $_ := include "keelson.memberLabels" . | fromYaml }}
{{- if or (hasKey ($v.podLabels | default dict) $name) (hasKey ($v.scaleHook.podLabels | default dict) $name) }}
WARNING: podLabels: the chart selects its pods by {{ $name }}; use another label.
{{- end }}
{{- end }}
{{- range $v.extraEnv }}
{{- $flag := include "keelson.overridingFlag" (list $ .name) }}
{{- if $flag }}
WARNING: extraEnv: {{ .name }} has no effect, because the chart passes {{ $flag }}; remove it, and use the chart's value or extraArgs.
{{- end }}
{{- end }}
{{- range include "keelson.users" . | fromYamlArray }}
{{- if and .existingSecretKey (not .existingSecret) (not (and (eq .name "root") (eq .existingSecretKey "root-password"))) }}
WARNING: auth: existingSecretKey of user {{ quote .name }} has no effect without existingSecret.
{{- end }}
{{- end }}
{{- range $name, $resources := dict "resources" $v.resources "scaleHook.resources" $v.scaleHook.resources }}
{{- range $field, $_ := omit ($resources | default dict) "requests" "limits" "claims" }}
WARNING: {{ $name }}.{{ $field }} has no effect; set it under requests or limits.
{{- end }}
{{- end }}
{{- range list "podSecurityContext" "securityContext" }}
{{- if not (get $v . | default dict | dig "enabled" true | kindIs "bool") }}
WARNING: {{ . }}.enabled has no effect; set it to true or false, without quotes.
{{- end }}
{{- end }}
{{- range $name, $kind := include "keelson.globalKinds" . | fromYaml }}
{{- if and (get ($v.global | default dict) $name) (not (hasKey $v._global $name)) }}
WARNING: global.{{ $name }} has no effect, because it is not a {{ replace "slice" "list" $kind }}.
{{- end }}
{{- end }}
{{- end }}
