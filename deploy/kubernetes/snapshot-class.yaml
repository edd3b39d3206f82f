# Apply this separately: it needs Kubernetes' snapshot controller and its resource definitions.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: atoll}
driver: csi.atoll.internal
deletionPolicy: Delete
