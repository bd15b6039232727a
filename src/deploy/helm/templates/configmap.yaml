{{- include "keelson.expandValues" . -}}
{{- /* The size and restoreFrom are here and not in the pod template, so that changing them restarts no pod. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "keelson.metadata" (list . "") | nindent 2 }}
data:
  cluster-size: {{ .Values.replicas | int | quote }}
  restore-from: {{ include "keelson.restoreFile" . | quote }}
  {{- with include "keelson.applyFile" . }}
  apply.yaml: |
    {{- . | nindent 4 }}
  {{- end }}
