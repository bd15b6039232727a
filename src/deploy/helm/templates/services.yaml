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
    - { name: client, port: {{ .Values.service.port | int }}, targetPort: client }
    {{- if .Values.tls.clientCertAuth }}
    - { name: console, port: {{ .Values.service.httpPort | int }}, targetPort: console }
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
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
    - { name: metrics, port: 2381, targetPort: metrics }
