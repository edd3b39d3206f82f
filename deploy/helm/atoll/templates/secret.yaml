{{- $name := include "atoll.name" . }}
{{- $generated := list }}
{{- if not .Values.auth.existingSecret }}
{{- $generated = list "secretKey" "clusterSecret" }}
{{- end }}
{{- if and .Values.metrics.enabled (not .Values.metrics.existingSecret) }}
{{- $generated = append $generated "metricsToken" }}
{{- end }}
{{- range .Values.users }}
{{- if not .existingSecret }}
{{- $generated = append $generated (print "user-" .name) }}
{{- end }}
{{- end }}

{{- if $generated }}
{{- $data := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- range $generated }}
{{- $_ := set $data . (get $data . | default (randAlphaNum 40 | b64enc)) }}
{{- end }}
{{- if not .Values.auth.existingSecret }}
{{- $_ := set $data "accessKey" (b64enc .Values.auth.accessKey) }}
{{- end }}
{{- with .Values.auth.secretKey }}
{{- $_ := set $data "secretKey" (b64enc .) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep  # like the volumes
data: {{- toYaml $data | nindent 2 }}
{{- end }}
