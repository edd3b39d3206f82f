{{- with .Values.snapshotClass }}
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: {{ quote . }} }
driver: csi.atoll.internal
deletionPolicy: Delete
{{- end }}
