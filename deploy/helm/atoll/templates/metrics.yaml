{{- $labels := merge (include "atoll.labels" . | fromYaml) .Values.metrics.labels }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "atoll.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "atoll.selector" . | nindent 6 }}
  endpoints:
    - port: s3
      path: /-/metrics
      scheme: {{ include "atoll.scheme" . }}
      authorization:
        credentials: {name: {{ include "atoll.metricsSecret" . | quote }}, key: metricsToken}
      {{- if and .Values.tls.existingSecret .Values.tls.verify }}
      tlsConfig:
        serverName: {{ include "atoll.host" . }}
        ca: {secret: {name: {{ quote .Values.tls.existingSecret }}, key: ca.crt}}
      {{- else if .Values.tls.existingSecret }}
      tlsConfig: {insecureSkipVerify: true}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: atoll}  # as the alert rules expect
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.metrics.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "atoll.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
