{{- include "keelson.expandValues" . -}}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "keelson.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "keelson.releaseLabels" $ | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: metrics
      interval: {{ quote .interval }}
      relabelings:
        - { targetLabel: job, replacement: {{ include "keelson.fullname" $ }} }
        {{- /* The default is the address, which changes with each new pod. */}}
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
{{- $rules := $.Files.Get "files/alerts.yaml" | required "files/alerts.yaml is missing; write the chart with keelson init helm" }}
{{- $selector := printf "job=%q,namespace=%q" (include "keelson.fullname" $) $.Release.Namespace }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "keelson.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $rules | replace `job=~".*keelson.*"` $selector | replace "https://127.0.0.1:2379" (trimSuffix "/" .consoleUrl) | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "keelson.metadata" (list $ "-dashboard") | nindent 2 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  keelson.json: {{ $.Files.Get "files/dashboard.json" | required "files/dashboard.json is missing; write the chart with keelson init helm" | toJson }}
{{- end }}
{{- end }}
