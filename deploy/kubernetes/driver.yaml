apiVersion: v1
kind: Namespace
metadata:
  name: atoll-csi
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.atoll.internal}
spec:
  attachRequired: true
  fsGroupPolicy: File
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: atoll}
provisioner: csi.atoll.internal
allowVolumeExpansion: true
