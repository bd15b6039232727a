{{- include "keelson.expandValues" . -}}
{{- $name := include "keelson.fullname" . -}}
{{- $domain := include "keelson.memberDomain" . -}}
{{- $scheme := include "keelson.scheme" . -}}
{{- $applyFile := include "keelson.applyFile" . -}}
{{- $v := .Values -}}
{{- $hasKeys := or $v.encryption.existingSecret $v.encryption.oldExistingSecret $v.restoreIdentitySecret -}}
{{- $standby := $v.standby | default dict -}}
{{- $hasStandbyFiles := or $standby.caSecret $standby.certSecret $standby.passwordSecret -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "keelson.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ $v.replicas | int }}
  serviceName: {{ $name }}-headless
  {{- /* No member becomes ready until a majority is running. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "keelson.memberLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "keelson.memberLabels" . | fromYaml) $v.podLabels $v.commonLabels | toYaml | nindent 8 }}
      annotations:
        {{- /* The file takes effect when a majority of the pods has restarted with it. */}}
        checksum/apply: {{ print $applyFile (include "keelson.passwords" .) | sha256sum | quote }}
        {{- with $v.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "keelson.podSpec" . | nindent 6 }}
      serviceAccountName: {{ include "keelson.serviceAccountName" . | quote }}
      terminationGracePeriodSeconds: {{ $v.terminationGracePeriodSeconds | int }}
      {{- $affinity := deepCopy $v.affinity }}
      {{- if and (ne $v.podAntiAffinity "none") (not $affinity.podAntiAffinity) }}
      {{- $members := dict "matchLabels" (include "keelson.memberLabels" . | fromYaml) }}
      {{- $node := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
      {{- $zone := dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" $members }}
      {{- $preferred := list (dict "weight" 100 "podAffinityTerm" $node) (dict "weight" 50 "podAffinityTerm" $zone) }}
      {{- $rules := dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred }}
      {{- if eq $v.podAntiAffinity "hard" }}
      {{- $_ := set $rules "requiredDuringSchedulingIgnoredDuringExecution" (list $node) }}
      {{- end }}
      {{- $_ := set $affinity "podAntiAffinity" $rules }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $v.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- /* `helm upgrade --reuse-values` does not add the defaults of newer values. */}}
      {{- $setsOwner := ($v.volumePermissions).enabled }}
      {{- if or $setsOwner $v.extraInitContainers }}
      initContainers:
        {{- if $setsOwner }}
        {{- $context := merge (include "keelson.securityContext" $v.securityContext | fromYaml) (include "keelson.securityContext" $v.podSecurityContext | fromYaml) }}
        - name: volume-permissions
          {{- include "keelson.image" . | nindent 10 }}
          {{- $owner := dig "runAsUser" 2379 $context | int }}
          {{- /* A backup share may refuse the change, which must not keep the member from starting. */}}
          command: [sh, -c, "{{ if $v.backup.existingClaim }}chown {{ $owner }} /backups; {{ end }}chown -R {{ $owner }} /var/lib/keelson"]
          securityContext:
            runAsUser: 0
            runAsNonRoot: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE] }
          resources:
            {{- include "keelson.resources" $v.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/keelson }
            {{- if $v.backup.existingClaim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
        {{- end }}
        {{- with $v.extraInitContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: keelson
          {{- include "keelson.container" . | nindent 10 }}
          args:
            {{- include "keelson.flags" . | nindent 12 }}
            {{- range $v.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: CLUSTER_SIZE
              valueFrom:
                configMapKeyRef: { name: {{ $name }}, key: cluster-size }
            {{- /* Images up to 0.8.0 set these three. Flags would override them with a warning at each start. */}}
            - name: ETCD_DATA_DIR
              value: /var/lib/keelson/data
            - name: ETCD_LISTEN_CLIENT_URLS
              value: {{ $scheme }}://0.0.0.0:2379
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: {{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
            {{- /* For commands in `kubectl exec`. */}}
            - name: ETCDCTL_ENDPOINTS
              value: {{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
            {{- if $v.tls.enabled }}
            - name: ETCDCTL_CACERT
              value: /etc/keelson/tls/ca.crt
            {{- end }}
            {{- with $v.holdFeatureLevel }}
            - name: KEELSON_HOLD_FEATURE_LEVEL
              value: {{ int . | quote }}
            {{- end }}
            {{- with $v.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if or $v.s3.existingSecret $v.extraEnvFrom }}
          envFrom:
            {{- with $v.s3.existingSecret }}
            - secretRef: { name: {{ quote . }} }
            {{- end }}
            {{- with $v.extraEnvFrom }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
            {{- if $v.tls.clientCertAuth }}
            - { name: console, containerPort: 2382 }
            {{- end }}
          {{- range $probe, $path := dict "startupProbe" "/livez" "livenessProbe" "/livez" "readinessProbe" "/readyz" }}
          {{ $probe }}:
            httpGet: { path: {{ $path }}, port: metrics }
            {{- get $v $probe | toYaml | nindent 12 }}
          {{- end }}
          resources:
            {{- include "keelson.resources" $v.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/keelson }
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/keelson/config, readOnly: true }
            - { name: secrets, mountPath: /etc/keelson/secrets, readOnly: true }
            {{- if $v.tls.enabled }}
            - { name: tls, mountPath: /etc/keelson/tls, readOnly: true }
            {{- end }}
            {{- if $hasStandbyFiles }}
            - { name: standby, mountPath: /etc/keelson/standby, readOnly: true }
            {{- end }}
            {{- if $hasKeys }}
            - { name: keys, mountPath: /etc/keelson/keys, readOnly: true }
            {{- end }}
            {{- if $v.backup.existingClaim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
            {{- with $v.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $v.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- if not $v.persistence.enabled }}
        - { name: data, emptyDir: {} }
        {{- end }}
        - { name: tmp, emptyDir: {} }
        - name: config
          configMap: { name: {{ $name }} }
        - name: secrets
          projected:
            defaultMode: {{ include "keelson.secretMode" . }}
            sources:
              - secret:
                  name: {{ include "keelson.clusterSecretName" . | quote }}
                  items:
                    - { key: cluster-secret, path: cluster-secret }
                    - { key: admin-token, path: admin-token }
              {{- range include "keelson.users" . | fromYamlArray }}
              {{- if not .noPassword }}
              {{- $path := include "keelson.passwordKey" .name }}
              - secret:
                  name: {{ .existingSecret | default (print $name (include "keelson.passwordSuffix" .name)) | quote }}
                  items:
                    - key: {{ empty .existingSecret | ternary $path (.existingSecretKey | default "password") | quote }}
                      path: {{ quote $path }}
              {{- end }}
              {{- end }}
              {{- range $v.auth.issuers }}
              {{- if .existingSecret }}
              - secret:
                  name: {{ quote .existingSecret }}
                  items:
                    - key: {{ .existingSecretKey | default "client-secret" | quote }}
                      path: {{ print "issuers/" .name | quote }}
              {{- end }}
              {{- end }}
        {{- if $v.tls.enabled }}
        - name: tls
          projected:
            defaultMode: {{ include "keelson.secretMode" . }}
            sources:
              {{- range $folder, $secret := dict "" (include "keelson.serverTlsSecretName" .) "peer/" (include "keelson.peerTlsSecretName" .) }}
              - secret:
                  name: {{ quote $secret }}
                  items:
                    {{- range list "tls.crt" "tls.key" "ca.crt" }}
                    - { key: {{ . }}, path: {{ $folder }}{{ . }} }
                    {{- end }}
              {{- end }}
        {{- end }}
        {{- if $hasKeys }}
        - name: keys
          projected:
            defaultMode: {{ include "keelson.secretMode" . }}
            sources:
              {{- range $path, $secret := dict "master-key" $v.encryption.existingSecret "old-master-key" $v.encryption.oldExistingSecret }}
              {{- if $secret }}
              - secret:
                  name: {{ quote $secret }}
                  items:
                    - { key: master-key, path: {{ $path }} }
              {{- end }}
              {{- end }}
              {{- with $v.restoreIdentitySecret }}
              - secret:
                  name: {{ quote . }}
                  optional: true
                  items:
                    - { key: identity, path: identity }
              {{- end }}
        {{- end }}
        {{- if $hasStandbyFiles }}
        - name: standby
          projected:
            defaultMode: {{ include "keelson.secretMode" . }}
            {{- /* They are optional, so that a promoted cluster still starts after they are deleted. */}}
            sources:
              {{- range $value, $keys := dict "caSecret" (list "ca.crt") "certSecret" (list "tls.crt" "tls.key") "passwordSecret" (list "password") }}
              {{- with get $standby $value }}
              - secret:
                  name: {{ quote . }}
                  optional: true
                  items:
                    {{- range $keys }}
                    - { key: {{ . }}, path: {{ . }} }
                    {{- end }}
              {{- end }}
              {{- end }}
        {{- end }}
        {{- with $v.backup.existingClaim }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ quote . }} }
        {{- end }}
        {{- with $v.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if $v.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with $v.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with include "keelson.storageClass" . }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $v.persistence.size | quote }}
  {{- end }}
