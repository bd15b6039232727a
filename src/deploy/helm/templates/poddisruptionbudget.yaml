{{- include "keelson.expandValues" . -}}
{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "keelson.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable | int }}
  selector:
    matchLabels:
      {{- include "keelson.memberLabels" . | nindent 6 }}
{{- end }}
