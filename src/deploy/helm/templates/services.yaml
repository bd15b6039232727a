{{- include "keelson.expandValues" . -}}
{{- /* The client port serves both gRPC and HTTP/1.1, so a proxy must pass its connections through unchanged. */ -}}
{{- $opaque := .Values.tls.enabled | ternary "tls" "tcp" -}}
{{- $client := .Values.service.appProtocol | default $opaque | quote -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "keelson.metadata" (list . "") | nindent 2 }}
    app.kubernetes.io/component: client
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "keelson.memberLabels" . | nindent 4 }}
  ports:
    - { name: client, port: {{ .Values.service.port | int }}, targetPort: client, appProtocol: {{ $client }} }
    {{- if .Values.tls.clientCertAuth }}
    - { name: console, port: {{ .Values.service.httpPort | int }}, targetPort: console, appProtocol: https }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "keelson.metadata" (list . "-headless") | nindent 2 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  {{- /* Members have to find each other before they can be ready. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "keelson.memberLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client, appProtocol: {{ $opaque }} }
    - { name: peer, port: 2380, targetPort: peer, appProtocol: {{ $opaque }} }
    - { name: metrics, port: 2381, targetPort: metrics, appProtocol: http }
