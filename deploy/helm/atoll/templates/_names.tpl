{{- define "atoll.name" -}}
{{- $name := contains "atoll" .Release.Name | ternary .Release.Name (print .Release.Name "-atoll") -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 50 | trimAll "-" -}}
{{- end }}

{{/* The domain below which each pod has its name. */}}
{{- define "atoll.domain" -}}
{{ include "atoll.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "atoll.scheme" -}}
http{{ if .Values.tls.existingSecret }}s{{ end }}
{{- end }}

{{- define "atoll.host" -}}
{{ include "atoll.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "atoll.authSecret" -}}
{{ .Values.auth.existingSecret | default (include "atoll.name" .) }}
{{- end }}

{{- define "atoll.metricsSecret" -}}
{{ .Values.metrics.existingSecret | default (include "atoll.name" .) }}
{{- end }}

{{- define "atoll.selector" -}}
app.kubernetes.io/name: atoll
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: store
{{- end }}

{{- define "atoll.labels" -}}
app.kubernetes.io/name: atoll
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}
