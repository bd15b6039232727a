{{- include "keelson.expandValues" . -}}
{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "keelson.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "keelson.memberLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 2380
      from:
        - podSelector:
            matchLabels:
              {{- include "keelson.memberLabels" . | nindent 14 }}
    - ports:
        - port: 2379
        {{- if .Values.tls.clientCertAuth }}
        - port: 2382
        {{- end }}
      {{- with .Values.networkPolicy.clientsFrom }}
      from:
        {{- /* The members and the hook. */}}
        - podSelector:
            matchLabels:
              {{- include "keelson.releaseLabels" $ | nindent 14 }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports:
        - port: 2381
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
