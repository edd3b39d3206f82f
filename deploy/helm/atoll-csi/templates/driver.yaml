apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.atoll.internal}
spec:
  attachRequired: true
  fsGroupPolicy: File
{{- range .Values.storageClasses }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote .name }}
  {{- if .default }}
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
  {{- end }}
provisioner: csi.atoll.internal
allowVolumeExpansion: true
{{- range $key, $value := omit . "name" "default" }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
