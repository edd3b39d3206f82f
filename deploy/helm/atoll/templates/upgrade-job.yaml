{{- /*
A StatefulSet replaces its last pod first, even if another one is down. This job stops an upgrade
that would lose the quorum that way. If the quorum is lost already, the upgrade may be the remedy.
*/}}
{{- if and .Values.waitForCopies (gt (int .Values.replicas) 1) }}
{{- $pod := printf "%s-%d" (include "atoll.name" .) (sub .Values.replicas 1) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "atoll.name" . }}-quorum
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 600
  template:
    metadata:
      labels: {{- include "atoll.labels" . | nindent 8 }}
    spec:
      {{- include "atoll.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: quorum
          {{- include "atoll.container" . | nindent 10 }}
          resources: {{ toJson .Values.jobResources }}
          args:
            - sh
            - -ec
            - |
              status() { curl -sk --max-time 20 -o /dev/null -w '%{http_code}' "$1"; }
              for scheme in http https; do  # the upgrade may change it
                url=$scheme://{{ $pod }}.{{ include "atoll.domain" . }}:9000/minio/health/cluster
                if [ `status $url` = 200 ] && [ `status "$url?maintenance=true"` = 412 ]; then
                  echo "Restarting {{ $pod }} would lose the quorum; see atoll health."
                  echo "If this upgrade is the remedy, accept an outage: use --no-hooks, and then delete the broken pods."
                  exit 1
                fi
              done
{{- end }}
