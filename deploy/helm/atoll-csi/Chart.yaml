apiVersion: v2
name: atoll-csi
description: The CSI driver for Atoll's volumes
type: application
version: 0.1.0
