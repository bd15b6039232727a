{{- include "keelson.expandValues" . -}}
{{- if .Values.scaleHook.enabled -}}
{{- $name := include "keelson.fullname" . -}}
{{- $size := .Values.replicas | int -}}
{{- /*
An upgrade needs the hook only if the size changes, or if an earlier hook failed and may have changed it. A rollback runs
the hook as it was rendered for the old revision, so that one has to decide when it runs: see --current-replicas.
*/ -}}
{{- $liveSize := dig "data" "cluster-size" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) -}}
{{- $isNeeded := or (ne $liveSize (toString $size)) (lookup "batch/v1" "Job" .Release.Namespace (print $name "-scale")) -}}
{{- $endpoints := list -}}
{{- range until (min $size 3 | int) -}}
{{- $endpoints = append $endpoints (printf "%s://%s-%d.%s:%s" (include "keelson.scheme" $) $name . (include "keelson.memberDomain" $) (include "keelson.httpPort" $)) -}}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "keelson.metadata" (list . "-scale") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if $isNeeded }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  {{- /* Less than Helm's default timeout, so that the Job does not continue after Helm has given up. */}}
  activeDeadlineSeconds: 280
  template:
    metadata:
      labels:
        {{- $labels := set (include "keelson.releaseLabels" . | fromYaml) "app.kubernetes.io/component" "scale" }}
        {{- merge $labels .Values.scaleHook.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      {{- with .Values.scaleHook.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "keelson.podSpec" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: scale
          {{- include "keelson.container" . | nindent 10 }}
          args:
            - scale
            - {{ quote $size }}
            - --current-replicas=$(CLUSTER_SIZE)
            - --endpoints={{ join "," $endpoints }}
            - --token-file=/etc/keelson/admin-token
            {{- if .Values.tls.enabled }}
            - --cacert=/etc/keelson/ca.crt
            {{- end }}
          env:
            {{- /* Helm updates the ConfigMap after the hook. */}}
            - name: CLUSTER_SIZE
              valueFrom:
                configMapKeyRef: { name: {{ $name }}, key: cluster-size }
          resources:
            {{- include "keelson.resources" .Values.scaleHook.resources | nindent 12 }}
          volumeMounts:
            - { name: secrets, mountPath: /etc/keelson, readOnly: true }
      volumes:
        - name: secrets
          projected:
            defaultMode: {{ include "keelson.secretMode" . }}
            {{- /* They are optional because the same upgrade may create them. The pod would then never start. */}}
            sources:
              - secret:
                  name: {{ include "keelson.clusterSecretName" . | quote }}
                  optional: true
                  items: [{ key: admin-token, path: admin-token }]
              {{- if .Values.tls.enabled }}
              - secret:
                  name: {{ include "keelson.tlsSecretName" . | quote }}
                  optional: true
                  items: [{ key: ca.crt, path: ca.crt }]
              {{- end }}
{{- end }}
