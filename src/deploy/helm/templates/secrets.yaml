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

{{- $passwords := include "keelson.passwords" . | fromYaml }}
{{- $users := get $passwords "-users" | default dict }}
{{- $hasRoot := false }}
{{- with get $passwords "-root" }}
{{- include "keelson.keptSecret" (list $ "-root" "Opaque" .) }}
{{- $hasRoot = get (include "keelson.liveSecret" (list $ "-users") | fromYaml) "root-password" }}
{{- end }}
{{- /* An upgrade removes the entry that is omitted. Without an earlier revision, as with `kubectl apply`, only null does. */}}
{{- if and $hasRoot (eq .Release.Revision 1) }}{{ $_ := set $users "root-password" nil }}{{ end }}
{{- if or $users $hasRoot }}
{{- include "keelson.keptSecret" (list $ "-users" "Opaque" $users) }}
{{- end }}

{{- /* Unused passwords stay in the release. Helm 3 cannot roll back to a kept Secret that the current revision lacks. */}}
{{- range $suffix, $isRendered := dict "-root" (get $passwords "-root") "-users" (or $users $hasRoot) }}
{{- if not $isRendered }}
{{- $live := lookup "v1" "Secret" $.Release.Namespace (print (include "keelson.fullname" $) $suffix) }}
{{- /* A Secret with that name may also be the user's own, or a parent chart's. */}}
{{- if and $live.data (dig "metadata" "labels" "helm.sh/chart" "" $live | hasPrefix (print $.Chart.Name "-")) }}
{{- include "keelson.keptSecret" (list $ $suffix "Opaque" $live.data) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The same CAs and certificates as cert-manager issues in certificates.yaml. */}}
{{- $name := include "keelson.fullname" . }}
{{- $tls := .Values.tls }}
{{- $days := 3650 }}
{{- range $use, $names := include "keelson.certificateNames" . | fromYaml }}
{{- $isPeer := eq $use "peer" }}
{{- $caSuffix := $isPeer | ternary "-peer-ca" "-ca" }}
{{- $suffix := $isPeer | ternary "-peer-tls" "-server-tls" }}
{{- if and $tls.enabled (not $tls.certManager.enabled) (not ($isPeer | ternary $tls.peerExistingSecret $tls.existingSecret)) }}
{{- $caData := include "keelson.liveSecret" (list $ $caSuffix) | fromYaml }}
{{- if not $caData }}
{{- include "keelson.requireCluster" (list $ $caSuffix) }}
{{- $ca := genCA (print $name $caSuffix) $days }}
{{- $caData = dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end }}
{{- $caCert := get $caData "tls.crt" }}
{{- $data := include "keelson.liveSecret" (list $ $suffix) | fromYaml }}
{{- /* Up to release 0.8.0, the server's key is in the Secret for clients. */}}
{{- $shared := include "keelson.liveSecret" (list $ "-tls") | fromYaml }}
{{- if and (not $isPeer) (get $shared "tls.key") }}{{ $data = $shared }}{{ end }}
{{- $namesText := toJson $names | b64enc }}
{{- if or (ne (get $data "names") $namesText) (ne (get $data "ca.crt") $caCert) }}
{{- $ca := buildCustomCert $caCert (get $caData "tls.key") }}
{{- $issued := genSignedCert (printf "%s-%s" $name $use) $names.ipAddresses $names.dnsNames $days $ca }}
{{- $data = dict "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key) "ca.crt" $caCert "names" $namesText }}
{{- end }}
{{- include "keelson.keptSecret" (list $ $caSuffix "kubernetes.io/tls" $caData) }}
{{- include "keelson.keptSecret" (list $ $suffix "kubernetes.io/tls" $data) }}
{{- if not $isPeer }}
{{- /* The type of an existing Secret cannot change, and this one requires both tls entries. */}}
{{- $public := dict "ca.crt" $caCert "tls.crt" (get $data "tls.crt") "tls.key" "" }}
{{- if and (get $shared "names") (eq $.Release.Revision 1) }}{{ $_ := set $public "names" nil }}{{ end }}
{{- include "keelson.keptSecret" (list $ "-tls" "kubernetes.io/tls" $public) }}
{{- end }}
{{- end }}
{{- end }}

{{- end }}
