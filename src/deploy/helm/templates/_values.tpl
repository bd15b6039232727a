{{/*
Evaluates the templates in all values but passwords, once. Every file begins with this, because Helm promises no order.
*/}}
{{- define "keelson.expandValues" -}}
{{- if not (hasKey .Values "_global") -}}
  {{- $_ := set .Values "_global" dict -}}
  {{- range $name, $kind := include "keelson.globalKinds" . | fromYaml -}}
    {{- $value := get ($.Values.global | default dict) $name -}}
    {{- if kindIs $kind $value }}{{ $_ := set $.Values._global $name $value }}{{ end -}}
  {{- end -}}
  {{- range $name, $value := omit .Values "global" -}}
    {{- if contains "{{" (toJson $value) -}}
      {{- $_ := set $.Values $name (include "keelson.expanded" (list $ $value) | printf "[%s]" | fromJsonArray | first) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Global values with another name or type belong to other charts. */}}
{{- define "keelson.globalKinds" -}}
{ imageRegistry: string, imagePullSecrets: slice, storageClass: string, defaultStorageClass: string }
{{- end }}

{{/* Takes a container's resources, and drops the fields that Kubernetes would reject. */}}
{{- define "keelson.resources" -}}
{{ pick (. | default dict) "requests" "limits" "claims" | toYaml }}
{{- end }}

{{/* Takes (list $ VALUE), and prints JSON. A template that uses nothing of Helm's is for another program, such as Vault. */}}
{{- define "keelson.expanded" -}}
{{- $ := first . -}}
{{- $value := last . -}}
{{- $parts := list -}}
{{- if kindIs "map" $value -}}
  {{- range $name, $one := $value -}}
    {{- $text := toJson $one -}}
    {{- if not (has $name (list "password" "rootPassword")) }}{{ $text = include "keelson.expanded" (list $ $one) }}{{ end -}}
    {{- $parts = append $parts (printf "%s:%s" (toJson $name) $text) -}}
  {{- end -}}
  {{ join "," $parts | printf "{%s}" }}
{{- else if kindIs "slice" $value -}}
  {{- range $value }}{{ $parts = append $parts (include "keelson.expanded" (list $ .)) }}{{ end -}}
  {{ join "," $parts | printf "[%s]" }}
{{- else if and (kindIs "string" $value) (regexMatch `\{\{(?:[^}]*[\s(])?-?(?:\$?\.(?:Release|Values|Chart|Capabilities)\b|(?:include|template) )` (toString $value)) -}}
  {{ tpl $value $ | toJson }}
{{- else -}}
  {{ toJson $value }}
{{- end -}}
{{- end }}

{{/* The image without its tag. global.imageRegistry replaces its registry. */}}
{{- define "keelson.repository" -}}
{{- $repository := .Values.image.repository -}}
{{- with .Values._global.imageRegistry -}}
  {{- $repository = printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll `^(?:localhost|[^/]*[.:][^/]*)/` $repository "") -}}
{{- end -}}
{{ $repository }}
{{- end }}

{{/* The class that the values ask for. "-" means no class, and "" the cluster's default. */}}
{{- define "keelson.wantedStorageClass" -}}
{{ .Values._global.storageClass | default .Values.persistence.storageClass | default .Values._global.defaultStorageClass | default "" }}
{{- end }}

{{/* Kubernetes cannot change the class of a StatefulSet, so a global class does not apply to one that was created without it. */}}
{{- define "keelson.storageClass" -}}
{{- $class := include "keelson.wantedStorageClass" . -}}
{{- $own := .Values.persistence.storageClass | default "" -}}
{{- if ne $class $own -}}
  {{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "keelson.fullname" .)) -}}
    {{- $live := hasKey .spec "storageClassName" | ternary (.spec.storageClassName | default "-") "" -}}
    {{- if eq $live $own }}{{ $class = $own }}{{ end -}}
  {{- end -}}
{{- end -}}
{{ $class }}
{{- end }}

{{/* Takes a security context, which "enabled: false" empties. */}}
{{- define "keelson.securityContext" -}}
{{- $context := . | default dict -}}
{{ dig "enabled" true $context | toJson | ne "false" | ternary (omit $context "enabled") dict | toYaml }}
{{- end }}

{{/* The mode of mounted Secrets. They belong to root and the fsGroup, so it is 0440, or 0444 without a security context. */}}
{{- define "keelson.secretMode" -}}
{{ dig "enabled" true (.Values.podSecurityContext | default dict) | toJson | ne "false" | ternary 288 292 }}
{{- end }}
