{{- include "keelson.expandValues" . -}}
{{- if not .Values.clusterSecret.existingSecret }}
{{- $live := include "keelson.liveSecret" (list . "-cluster") | fromYaml }}
{{- $data := dict }}
{{- range list "cluster-secret" "admin-token" }}
{{- $_ := set $data . (get $live . | default (randAlphaNum 48 | b64enc)) }}
{{- end }}
{{- include "keelson.keptSecret" (list . "-cluster" "Opaque" $data) }}
{{- end }}
{{- with include "keelson.passwords" . | fromYaml }}
{{- include "keelson.keptSecret" (list $ "-users" "Opaque" .) }}
{{- end }}
