apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: {{ .Release.Namespace | quote }} }
spec:
  replicas: {{ .Values.controller.replicas }}
  selector: {matchLabels: {app: atoll-csi-controller}}
  template:
    metadata: {labels: {app: atoll-csi-controller}}
    spec:
      serviceAccountName: controller
      priorityClassName: system-cluster-critical
      {{- with .Values.controller.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.controller.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: atoll-csi-controller}}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        - name: driver
          image: {{ include "atoll-csi.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [atoll, csi, controller, --socket=/csi/csi.sock, --token-file=/etc/atoll/token]
          env:
            - {name: ATOLL_VOLUME_ENDPOINT, valueFrom: {secretKeyRef: {name: {{ toJson .Values.existingSecret }}, key: endpoint}}}
            - {name: SSL_CERT_FILE, value: /etc/atoll/authority.pem} # optional
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: secret, mountPath: /etc/atoll}
        {{- range list "provisioner" "attacher" "resizer" "snapshotter" }}
        - name: {{ . }}
          image: {{ printf "%s/csi-%s:%s" $.Values.sidecars.registry . (get $.Values.sidecars.tags .) | quote }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=150s]
          resources: {{ toJson $.Values.sidecars.resources }}
          volumeMounts: [{name: socket, mountPath: /csi}]
        {{- end }}
      volumes:
        - {name: socket, emptyDir: {}}
        - {name: secret, secret: {secretName: {{ toJson .Values.existingSecret }} }}
