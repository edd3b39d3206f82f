{{- define "atoll-csi.image" -}}
{{ printf "%s:%v" .Values.image.repository .Values.image.tag | quote }}
{{- end }}
