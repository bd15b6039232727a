{{- include "keelson.expandValues" . -}}
{{- /* Clients and peers have separate CAs, so no client certificate is valid on the peer port. No pod mounts a CA's key. */}}
{{- $name := include "keelson.fullname" . }}
{{- $tls := .Values.tls }}
{{- range $use, $names := include "keelson.certificateNames" . | fromYaml }}
{{- $isPeer := eq $use "peer" }}
{{- $infix := $isPeer | ternary "-peer" "" }}
{{- $caSuffix := printf "%s-ca" $infix }}
{{- $suffix := printf "%s-tls" $infix }}
{{- if and $tls.enabled $tls.certManager.enabled (not ($isPeer | ternary $tls.peerExistingSecret $tls.existingSecret)) }}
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
{{- end }}
{{- end }}
