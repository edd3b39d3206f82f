{{- if or .Values.buckets .Values.users .Values.policies }}
{{- $name := include "atoll.name" . }}
{{- $verifies := and .Values.tls.existingSecret .Values.tls.verify }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-setup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2  # a node may restart during a request
  activeDeadlineSeconds: 1800
  template:
    metadata:
      labels: {{- include "atoll.labels" . | nindent 8 }}
    spec:
      {{- include "atoll.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: setup
          {{- include "atoll.container" . | nindent 10 }}
          resources: {{ toJson .Values.jobResources }}
          {{- /* The schema allows no character in these names that the shell would interpret. */}}
          args:
            - sh
            - -ec
            - |
              {{- if not .Values.tls.verify }}
              mc() { command mc --insecure "$@"; }
              {{- end }}
              url={{ include "atoll.scheme" . }}://{{ include "atoll.host" . }}:9000
              until curl -fsSk --max-time 10 $url/minio/health/cluster; do sleep 3; done
              mc alias set -- store $url "$ATOLL_ACCESS_KEY" "$ATOLL_SECRET_KEY"
              {{- range .Values.buckets }}
              mc mb --ignore-existing store/{{ .name }}
              {{- if .versioning }} --with-versioning{{ end }}
              {{- if .objectLock }} --with-lock{{ end }}
              {{- if .anonymous }}
              mc anonymous set {{ .anonymous }} store/{{ .name }}
              {{- end }}
              {{- end }}
              {{- range $policy, $document := .Values.policies }}
              echo {{ toJson $document | b64enc }} | base64 -d | mc admin policy create store {{ $policy }} -
              {{- end }}
              {{- range $index, $user := .Values.users }}
              mc admin user add -- store {{ .name }} "$SECRET_{{ $index }}"
              mc admin policy set store "{{ join "," .policies }}" user={{ .name }}
              {{- end }}
          env:
            {{- include "atoll.rootKey" . | nindent 12 }}
            {{- range $index, $user := .Values.users }}
            - name: SECRET_{{ $index }}
              valueFrom:
                secretKeyRef:
                  name: {{ .existingSecret | default $name | quote }}
                  key: {{ empty .existingSecret | ternary (print "user-" .name) "secretKey" }}
            {{- end }}
            {{- if $verifies }}
            - {name: SSL_CERT_FILE, value: /etc/atoll/tls/ca.crt}
            {{- end }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $verifies }}
            - {name: tls, mountPath: /etc/atoll/tls, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}  # mc stores the root key there
        {{- if $verifies }}
        - name: tls
          secret:
            secretName: {{ quote .Values.tls.existingSecret }}
            items: [{key: ca.crt, path: ca.crt}]
            optional: true  # without ca.crt, the job fails with a message instead of never starting
        {{- end }}
{{- end }}
