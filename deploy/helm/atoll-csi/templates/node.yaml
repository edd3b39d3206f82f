apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node, namespace: {{ .Release.Namespace | quote }} }
spec:
  selector: {matchLabels: {app: atoll-csi-node}}
  template:
    metadata: {labels: {app: atoll-csi-node}}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      tolerations: {{ toJson .Values.node.tolerations }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        - name: driver
          image: {{ include "atoll-csi.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [atoll, csi, node]
          args:
            - --name=$(NODE_NAME)
            - --socket={{ .Values.kubeletDir }}/plugins/csi.atoll.internal/csi.sock
            - --register={{ .Values.kubeletDir }}/plugins_registry/csi.atoll.internal.sock
          env: [{name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {{ toJson .Values.node.resources }}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: kubelet, mountPath: {{ .Values.kubeletDir }}, mountPropagation: Bidirectional}
            - {name: devices, mountPath: /dev}
            - {name: state, mountPath: /run/atoll-csi}
      volumes:
        - {name: kubelet, hostPath: {path: {{ .Values.kubeletDir }}, type: Directory}}
        - {name: devices, hostPath: {path: /dev}}
        - {name: state, hostPath: {path: /run/atoll-csi, type: DirectoryOrCreate}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: connector, namespace: {{ .Release.Namespace | quote }} }
spec:
  updateStrategy: {type: {{ .Values.connector.updateStrategy }} }
  selector: {matchLabels: {app: atoll-csi-connector}}
  template:
    metadata: {labels: {app: atoll-csi-connector}}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      tolerations: {{ toJson .Values.node.tolerations }}
      hostNetwork: true # so that I/O does not depend on the pod network
      {{- with .Values.connector.dnsPolicy }}
      dnsPolicy: {{ toJson . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        - name: connector
          image: {{ include "atoll-csi.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [atoll, csi, connector, --token-file=/etc/atoll/token]
          env:
            - {name: ATOLL_VOLUME_ENDPOINT, valueFrom: {secretKeyRef: {name: {{ toJson .Values.existingSecret }}, key: endpoint}}}
            - {name: SSL_CERT_FILE, value: /etc/atoll/authority.pem} # optional
          resources: {{ toJson .Values.connector.resources }}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: devices, mountPath: /dev}
            - {name: state, mountPath: /run/atoll-csi}
            - {name: secret, mountPath: /etc/atoll}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
      volumes:
        - {name: devices, hostPath: {path: /dev}}
        - {name: state, hostPath: {path: /run/atoll-csi, type: DirectoryOrCreate}}
        - {name: secret, secret: {secretName: {{ toJson .Values.existingSecret }} }}
        - {name: modules, hostPath: {path: /lib/modules}} # to load nbd
