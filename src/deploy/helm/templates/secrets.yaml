{{- include "keelson.expandValues" . -}}
{{- /* All Secrets of the chart are in this file, so that `helm template --show-only` can select them. */}}
{{- if include "keelson.createsSecrets" . }}

{{- if not .Values.clusterSecret.existingSecret }}
{{- $data := dict }}
{{- range list "cluster-secret" "admin-token" }}
{{- $_ := set $data . (include "keelson.keptValue" (list $ "-cluster" . 48)) }}
{{- end }}
{{- include "keelson.keptSecret" (list . "-cluster" "Opaque" $data) }}
{{- end }}

{{- with include "keelson.passwords" . | fromYaml }}
{{- include "keelson.keptSecret" (list $ "-users" "Opaque" .) }}
{{- end }}

{{- /* The same CAs and certificates as cert-manager issues in certificates.yaml. */}}
{{- $name := include "keelson.fullname" . }}
{{- $tls := .Values.tls }}
{{- $days := 3650 }}
{{- range $use, $names := include "keelson.certificateNames" . | fromYaml }}
{{- $isPeer := eq $use "peer" }}
{{- $caSuffix := $isPeer | ternary "-peer-ca" "-ca" }}
{{- $suffix := $isPeer | ternary "-peer-tls" "-tls" }}
{{- if and $tls.enabled (not $tls.certManager.enabled) (not ($isPeer | ternary $tls.peerExistingSecret $tls.existingSecret)) }}
{{- $caData := include "keelson.liveSecret" (list $ $caSuffix) | fromYaml }}
{{- if not $caData }}
{{- include "keelson.requireCluster" (list $ $caSuffix) }}
{{- $ca := genCA (print $name $caSuffix) $days }}
{{- $caData = dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end }}
{{- $caCert := get $caData "tls.crt" }}
{{- $data := include "keelson.liveSecret" (list $ $suffix) | fromYaml }}
{{- $namesText := toJson $names | b64enc }}
{{- if or (ne (get $data "names") $namesText) (ne (get $data "ca.crt") $caCert) }}
{{- $ca := buildCustomCert $caCert (get $caData "tls.key") }}
{{- $issued := genSignedCert (printf "%s-%s" $name $use) $names.ipAddresses $names.dnsNames $days $ca }}
{{- $data = dict "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key) "ca.crt" $caCert "names" $namesText }}
{{- end }}
{{- include "keelson.keptSecret" (list $ $caSuffix "kubernetes.io/tls" $caData) }}
{{- include "keelson.keptSecret" (list $ $suffix "kubernetes.io/tls" $data) }}
{{- end }}
{{- end }}

{{- end }}
