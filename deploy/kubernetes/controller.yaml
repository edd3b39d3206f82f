apiVersion: apps/v1
kind: Deployment
metadata: {name: controller}
spec:
  replicas: 2 # so that one is left to detach the volumes of a dead node
  selector: {matchLabels: {app: atoll-csi-controller}}
  template:
    metadata: {labels: {app: atoll-csi-controller}}
    spec:
      serviceAccountName: controller
      priorityClassName: system-cluster-critical
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: atoll-csi-controller}}
      containers:
        - name: driver
          image: atoll-csi
          command: [atoll, csi, controller, --socket=/csi/csi.sock, --token-file=/etc/atoll/token]
          env:
            - {name: ATOLL_VOLUME_ENDPOINT, valueFrom: {secretKeyRef: {name: atoll, key: endpoint}}}
            - {name: SSL_CERT_FILE, value: /etc/atoll/authority.pem} # optional
          resources: {requests: {cpu: 50m, memory: 128Mi}}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: secret, mountPath: /etc/atoll}
        - name: provisioner
          image: csi-provisioner
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=150s]
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: attacher
          image: csi-attacher
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=150s]
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: resizer
          image: csi-resizer
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=150s]
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: snapshotter
          image: csi-snapshotter
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=150s]
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          volumeMounts: [{name: socket, mountPath: /csi}]
      volumes:
        - {name: socket, emptyDir: {}}
        - {name: secret, secret: {secretName: atoll}}
