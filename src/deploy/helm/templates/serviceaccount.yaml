{{- include "keelson.expandValues" . -}}
{{- if .Values.serviceAccount.create -}}
{{- /* It has no permissions. Cloud providers bind the identity for backups to it. */ -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "keelson.serviceAccountName" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "keelson.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
