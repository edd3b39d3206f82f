# The CSI driver; see docs/how-to/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: atoll-csi
resources: [driver.yaml, rbac.yaml, controller.yaml, node.yaml]
images:
  - name: atoll-csi
    newName: registry.example/atoll-csi # where you pushed it
    newTag: "1"
  # Kubernetes' sidecars, from its registry or your mirror of it
  - {name: csi-provisioner, newName: registry.example/sig-storage/csi-provisioner, newTag: v5.2.0}
  - {name: csi-attacher, newName: registry.example/sig-storage/csi-attacher, newTag: v4.8.1}
  - {name: csi-resizer, newName: registry.example/sig-storage/csi-resizer, newTag: v1.13.2}
  - {name: csi-snapshotter, newName: registry.example/sig-storage/csi-snapshotter, newTag: v8.2.0}
