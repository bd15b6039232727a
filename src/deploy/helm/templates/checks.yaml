{{- include "keelson.expandValues" . -}}
{{- /* Combinations of values that the schema cannot reject with a useful message. */}}
{{- $v := .Values }}
{{- if and (not $v.tls.enabled) (or $v.tls.clientCertAuth $v.tls.certManager.enabled $v.tls.existingSecret $v.tls.peerExistingSecret) }}
{{- fail "tls.enabled is false, so the other tls values have no effect; remove them, or set tls.enabled=true" }}
{{- end }}
{{- if and $v.tls.certManager.issuerRef (not $v.tls.certManager.enabled) }}
{{- fail "tls.certManager.issuerRef requires tls.certManager.enabled=true" }}
{{- end }}
{{- if and (not $v.auth.enabled) (or $v.auth.users $v.auth.roles) }}
{{- fail "auth.users and auth.roles require auth.enabled=true" }}
{{- end }}
{{- if and (not $v.auth.enabled) $v.auth.issuers }}
{{- fail "auth.issuers requires auth.enabled=true" }}
{{- end }}
{{- if and (not $v.auth.enabled) (or $v.auth.rootPassword $v.auth.existingSecret) }}
{{- fail "auth.rootPassword and auth.existingSecret protect nothing while auth.enabled is false; remove them, or set auth.enabled=true" }}
{{- end }}
{{- if and (not $v.networkPolicy.enabled) (or $v.networkPolicy.clientsFrom $v.networkPolicy.metricsFrom) }}
{{- fail "networkPolicy.clientsFrom and networkPolicy.metricsFrom restrict nothing while networkPolicy.enabled is false; remove them, or set networkPolicy.enabled=true" }}
{{- end }}
{{- range $name, $default := dict "schedule" "1h" "keep" "last=3,hourly=24,daily=7,weekly=4" "logInterval" "1m" "maxAge" "auto" }}
{{- if and (not $v.backup.to) (not (has (get $v.backup $name | default $default) (list $default "off"))) }}
{{- fail (printf "backup.%s is set, but no backups are taken without a destination; set backup.to, or remove backup.%s" $name $name) }}
{{- end }}
{{- end }}
{{- $isEncrypted := or $v.encryption.existingSecret $v.encryption.kmsEndpoint }}
{{- $isScheduled := and $v.backup.to (not (has (toString $v.backup.schedule) (list "off" "false"))) }}
{{- $hasRecipients := or $v.backup.recipients (regexMatch "(?i)backup.recipient" (toJson (list $v.extraArgs $v.extraEnv))) }}
{{- if and $isEncrypted $isScheduled (not $hasRecipients) }}
{{- fail "the volumes are encrypted, but the backups would not be; set backup.recipients to a public key from `keelson keygen --age FILE`, or to [none] for unencrypted backups" }}
{{- end }}
{{- /* Other overridden variables are only warnings. Ignoring these would leave a port or the data less protected than requested. */}}
{{- $flags := include "keelson.flags" . | fromYamlArray }}
{{- range $v.extraEnv }}
{{- $flag := include "keelson.overridingFlag" (list $ .name) }}
{{- $isMet := or (has (print $flag "=" .value) $flags) (contains $flag (join " " $v.extraArgs)) }}
{{- $asksNothing := and (not .valueFrom) (regexMatch `^(?i:|0|f|false|http://0\.0\.0\.0:\d+)$` (toString (.value | default ""))) }}
{{- if and (regexMatch "^--listen-|-cert-auth$" $flag) (not $isMet) (not $asksNothing) }}
{{- fail (printf "extraEnv: %s would not protect the port, because the chart passes %s; remove it, and use the chart's value or extraArgs" .name $flag) }}
{{- end }}
{{- if and (regexMatch "^--(apply-file|admin-token-file|cluster-secret-file|backup-recipient|prevent-empty-start|encryption-.*|standby-cacert)$" $flag) (not $isMet) (not $asksNothing) }}
{{- fail (printf "extraEnv: %s would protect nothing, because the chart passes %s; remove it, and use the chart's value or extraArgs" .name $flag) }}
{{- end }}
{{- end }}
{{- $roles := list "root" }}
{{- range $v.auth.roles }}
{{- if has .name $roles }}
{{- fail (printf "auth.roles: role %q is defined twice, or is built in; remove it" .name) }}
{{- end }}
{{- $roles = append $roles .name }}
{{- end }}
{{- $users := list }}
{{- $keys := list }}
{{- range $user := include "keelson.users" . | fromYamlArray }}
{{- if has .name $users }}
{{- fail (printf "auth.users: user %q is defined twice; root is configured with auth.rootPassword or auth.existingSecret" .name) }}
{{- end }}
{{- $users = append $users .name }}
{{- $key := include "keelson.passwordKey" .name }}
{{- if and (not .noPassword) (has $key $keys) }}
{{- fail (printf "auth.users: the password of user %q would share the key %s with another; rename one of the users" .name $key) }}
{{- end }}
{{- if not .noPassword }}{{ $keys = append $keys $key }}{{ end }}
{{- if gt (list .password .existingSecret .noPassword | compact | len) 1 }}
{{- fail (printf "auth: user %q has several password sources; set only one of a password, existingSecret and noPassword" .name) }}
{{- end }}
{{- if and .password (not (include "keelson.createsSecrets" $)) }}
{{- fail (printf "auth: the password of user %q would have no effect with createSecrets=false; remove it, or use existingSecret" .name) }}
{{- end }}
{{- range .roles }}
{{- if not (has . $roles) }}
{{- fail (printf "auth.users: user %q has the unknown role %q; add it to auth.roles" $user.name .) }}
{{- end }}
{{- end }}
{{- end }}
{{- range append $v.backup.to $v.restoreFrom }}
{{- if and (hasPrefix "/" .) (not $v.backup.existingClaim) (not $v.extraVolumeMounts) }}
{{- fail (printf "the backup directory %q is not on a volume; set backup.existingClaim, which is mounted at /backups" .) }}
{{- end }}
{{- end }}
{{- with $v.encryption }}
{{- if or (and .existingSecret .kmsEndpoint) (and .oldExistingSecret .oldKmsEndpoint) }}
{{- fail "encryption: a key has both a Secret and a KMS endpoint; to change the source, set the previous one as oldExistingSecret or oldKmsEndpoint" }}
{{- end }}
{{- range list .kmsEndpoint .oldKmsEndpoint }}
{{- if and . (not (hasPrefix "unix:///@" .)) (not $v.extraVolumeMounts) }}
{{- fail (printf "the KMS socket %q is not on a volume; share it with the plugin through extraVolumes and extraVolumeMounts" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- with $v.standby }}
{{- if and (values . | compact) (not .endpoints) }}
{{- fail "the standby values require standby.endpoints; after a promotion, remove all of them" }}
{{- end }}
{{- if ne (empty .user) (empty .passwordSecret) }}
{{- fail "standby.user and standby.passwordSecret must be set together" }}
{{- end }}
{{- /* An error from the schema would quote the password. */}}
{{- if or (contains "@" (join "," .endpoints)) (contains ":" (.user | default "")) }}
{{- fail "standby.endpoints and standby.user must not contain a password; use standby.passwordSecret" }}
{{- end }}
{{- if and (or .caSecret .certSecret) (contains "http://" (join "," .endpoints)) }}
{{- fail "standby.caSecret and standby.certSecret require https URLs in standby.endpoints" }}
{{- end }}
{{- end }}
{{- range $v.backup.recipients }}
{{- /* The value is not quoted, because it may be a private key. */}}
{{- if not (regexMatch "^(age1[a-z0-9]{58}|none)$" .) }}
{{- fail "backup.recipients must list age public keys (age1...), or none" }}
{{- end }}
{{- end }}
{{- if and (values $v.restorePoint | compact) (not $v.restoreFrom) }}
{{- fail "restorePoint requires restoreFrom" }}
{{- end }}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (include "keelson.fullname" .)).data }}
{{- if and $v.restoreFrom (ne (include "keelson.restoreFile" $) (get . "restore-from")) (ne (int $v.replicas) (int (get . "cluster-size"))) }}
{{- fail (printf "restoreFrom and replicas cannot change in the same upgrade; restore with replicas=%s, then scale" (get . "cluster-size")) }}
{{- end }}
{{- end }}
