{{- /* Refuses what the schema cannot, before anything is changed. */}}
{{- $name := include "atoll.name" . }}
{{- $replicas := int .Values.replicas }}
{{- if eq $replicas 2 }}
{{- fail "replicas must be 1, or at least 3: two nodes have no majority while one of them restarts" }}
{{- end }}
{{- if and .Values.confirmScaleDownTo (lt (int .Values.confirmScaleDownTo) $replicas) }}
{{- fail "remove confirmScaleDownTo, or it would also confirm a later, accidental scale-down" }}
{{- end }}
{{- if and .Values.ingress.enabled (not .Values.ingress.host) }}
{{- fail "ingress.enabled needs ingress.host" }}
{{- end }}
{{- if and .Values.metrics.serviceMonitor (not .Values.metrics.enabled) }}
{{- fail "metrics.serviceMonitor needs metrics.enabled" }}
{{- end }}
{{- if and .Values.auth.existingSecret .Values.auth.secretKey }}
{{- fail "set either auth.existingSecret or auth.secretKey" }}
{{- end }}

{{- /* Claims outlive the release, so these checks also cover a new installation on old volumes. */}}
{{- range dig "items" list (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}
{{- $isOwn := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- $stored := dig "metadata" "annotations" "atoll/name" $name . }}
{{- if and $isOwn (ne $stored $name) }}
{{- fail (printf "the name %s would start an empty store; set fullnameOverride=%s, with which the volumes were created" $name $stored) }}
{{- end }}
{{- end }}
{{- $surplus := printf "data1-%s-%d" $name $replicas }}
{{- if and (ne (int .Values.confirmScaleDownTo) $replicas) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $surplus) }}
{{- fail (printf "replicas=%d would leave out the data in the claim %s; first run `atoll node remove` for each surplus node, and then set confirmScaleDownTo=%d" $replicas $surplus $replicas) }}
{{- end }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data1-%s-0" $name) }}
{{- range $key, $value := dict "persistence.disks" .Values.persistence.disks "clusterDomain" .Values.clusterDomain }}
{{- $stored := dig "metadata" "annotations" (print "atoll/" $key) "" $claim }}
{{- if and $stored (ne $stored (toString $value)) }}
{{- fail (printf "%s must remain %s, with which the volumes were created" $key $stored) }}
{{- end }}
{{- end }}
