apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node}
spec:
  selector: {matchLabels: {app: atoll-csi-node}}
  template:
    metadata: {labels: {app: atoll-csi-node}}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      containers:
        - name: driver
          image: atoll-csi
          command: [atoll, csi, node]
          args:
            - --name=$(NODE_NAME)
            - --socket=/var/lib/kubelet/plugins/csi.atoll.internal/csi.sock
            - --register=/var/lib/kubelet/plugins_registry/csi.atoll.internal.sock
          env: [{name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {requests: {cpu: 50m, memory: 128Mi}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
            - {name: devices, mountPath: /dev}
            - {name: state, mountPath: /run/atoll-csi}
      volumes:
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: devices, hostPath: {path: /dev}}
        - {name: state, hostPath: {path: /run/atoll-csi, type: DirectoryOrCreate}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: connector}
spec:
  # Mounts outlive this pod only on nodes whose kernel has NBD. If all have, use RollingUpdate.
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: atoll-csi-connector}}
  template:
    metadata: {labels: {app: atoll-csi-connector}}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      hostNetwork: true # so that I/O does not depend on the pod network
      containers:
        - name: connector
          image: atoll-csi
          command: [atoll, csi, connector, --token-file=/etc/atoll/token]
          env:
            - {name: ATOLL_VOLUME_ENDPOINT, valueFrom: {secretKeyRef: {name: atoll, key: endpoint}}}
            - {name: SSL_CERT_FILE, value: /etc/atoll/authority.pem} # optional
          # No limits: writeback waits for this container, so it must not be throttled or killed.
          resources: {requests: {cpu: 500m, memory: 256Mi}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: devices, mountPath: /dev}
            - {name: state, mountPath: /run/atoll-csi}
            - {name: secret, mountPath: /etc/atoll}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
      volumes:
        - {name: devices, hostPath: {path: /dev}}
        - {name: state, hostPath: {path: /run/atoll-csi, type: DirectoryOrCreate}}
        - {name: secret, secret: {secretName: atoll}}
        - {name: modules, hostPath: {path: /lib/modules}} # to load nbd
