{{/* The fields that the store's pods share with those of the jobs. */}}
{{- define "atoll.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "atoll.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "atoll.rootKey" -}}
- name: ATOLL_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ include "atoll.authSecret" . | quote }}, key: accessKey}}
- name: ATOLL_SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ include "atoll.authSecret" . | quote }}, key: secretKey}}
{{- end }}

{{/* The list of all nodes and their disks, in MinIO's notation. */}}
{{- define "atoll.nodes" -}}
{{- $last := sub .Values.replicas 1 }}
{{- $disks := int .Values.persistence.disks }}
{{- include "atoll.scheme" . }}://{{ include "atoll.name" . }}-
{{- eq $last 0 | ternary "0" (printf "{0...%d}" $last) }}.{{ include "atoll.domain" . }}/data
{{- if gt $disks 1 }}{{ printf "{1...%d}" $disks }}{{ end }}
{{- end }}

{{/* A setting's value as TOML on one line, which differs from JSON in its tables. */}}
{{- define "atoll.toml" -}}
{{- $parts := list }}
{{- if kindIs "map" . }}
{{- range $key, $value := . }}
{{- $parts = append $parts (printf "%s=%s" (toJson $key) (include "atoll.toml" $value)) }}
{{- end }}
{{- printf "{%s}" (join "," $parts) }}
{{- else if kindIs "slice" . }}
{{- range . }}
{{- $parts = append $parts (include "atoll.toml" .) }}
{{- end }}
{{- printf "[%s]" (join "," $parts) }}
{{- else }}
{{- toJson . }}
{{- end }}
{{- end }}
