{{- include "keelson.expandValues" . -}}
{{- /* Clients and peers have separate CAs, so no client certificate is valid on the peer port. No pod mounts a CA's key. */}}
{{- $name := include "keelson.fullname" . }}
{{- $tls := .Values.tls }}
{{- range $use, $names := include "keelson.certificateNames" . | fromYaml }}
{{- $isPeer := eq $use "peer" }}
{{- $infix := $isPeer | ternary "-peer" "" }}
{{- $caSuffix := printf "%s-ca" $infix }}
{{- $suffix := printf "%s-tls" $infix }}
{{- if and $tls.enabled (not ($isPeer | ternary $tls.peerExistingSecret $tls.existingSecret)) }}
{{- if $tls.certManager.enabled }}

{{- $issuerRef := $tls.certManager.issuerRef }}
{{- if or $isPeer (not $issuerRef) }}
{{- $issuerRef = dict "kind" "Issuer" "name" (print $name $caSuffix) }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "keelson.metadata" (list $ (print $infix "-self-signed")) | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "keelson.metadata" (list $ $caSuffix) | nindent 2 }}
spec:
  secretName: {{ $name }}{{ $caSuffix }}
  commonName: {{ $name }}{{ $caSuffix }}
  isCA: true
  duration: 87600h
  {{- /* With a new key, renewed certificates would be rejected by clients that still have the old CA. */}}
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { kind: Issuer, name: {{ $name }}{{ $infix }}-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "keelson.metadata" (list $ $caSuffix) | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}{{ $caSuffix }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "keelson.metadata" (list $ $suffix) | nindent 2 }}
spec:
  secretName: {{ $name }}{{ $suffix }}
  commonName: {{ $name }}-{{ $use }}
  {{- toYaml $names | nindent 2 }}
  duration: {{ $tls.certManager.duration | quote }}
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256 }
  issuerRef: {{ toJson $issuerRef }}

{{- else }}

{{- $days := 3650 }}
{{- $caData := include "keelson.liveSecret" (list $ $caSuffix) | fromYaml }}
{{- if not $caData }}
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
