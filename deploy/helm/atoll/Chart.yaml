apiVersion: v2
name: atoll
description: Atoll's S3 and Swift object store, as one node or a cluster
type: application
version: 0.1.0
kubeVersion: ">=1.27.0-0"
