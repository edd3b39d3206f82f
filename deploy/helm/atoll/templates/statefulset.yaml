{{- $name := include "atoll.name" . }}
{{- $scheme := include "atoll.scheme" . }}
{{- $disks := int .Values.persistence.disks }}
{{- $isCluster := gt (int .Values.replicas) 1 }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel  # no node is ready without the others
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {{- include "atoll.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "atoll.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/auth: {{ toJson .Values.auth | sha256sum | trunc 8 | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "atoll.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          {{- $selector := dict "matchLabels" (include "atoll.selector" . | fromYaml) }}
          {{- $term := dict "topologyKey" .Values.topologyKey "labelSelector" $selector }}
          {{- if eq .Values.antiAffinity "preferred" }}
          {{- $term = dict "weight" 100 "podAffinityTerm" $term }}
          {{- end }}
          {{ .Values.antiAffinity }}DuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
      containers:
        - name: atoll
          {{- include "atoll.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          args:
            - server
            - {{ include "atoll.nodes" . | quote }}
            {{- if .Values.tls.existingSecret }}
            - --certs-dir=/etc/atoll/tls
            {{- end }}
            {{- if .Values.metrics.enabled }}
            - --set=metrics.token_file="/etc/atoll/metrics/token"
            {{- end }}
            {{- if .Values.ingress.enabled }}
            - --set=swift.storage_url="http{{ if .Values.ingress.tlsSecret }}s{{ end }}://{{ .Values.ingress.host }}"
            {{- end }}
            {{- range $section, $settings := .Values.settings }}
            {{- range $key, $value := $settings }}
            - {{ printf "--set=%s.%s=%s" $section $key (include "atoll.toml" $value) | replace "$" "$$" | quote }}
            {{- end }}
            {{- end }}
          env:
            {{- include "atoll.rootKey" . | nindent 12 }}
            - name: ATOLL_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "atoll.authSecret" . | quote }}, key: clusterSecret}}
            - {name: ATOLL_DATA, value: /data{{ if gt $disks 1 }}1{{ end }}/.atoll}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: console, containerPort: 9001}
            - {name: nodes, containerPort: 6201}
          # A new node opens this port only once it has joined, so it may wait for an hour.
          startupProbe:
            httpGet: {path: /minio/health/live, port: s3, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /minio/health/live, port: s3, scheme: {{ upper $scheme }}}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            periodSeconds: 10
            failureThreshold: 2
            {{- if and $isCluster .Values.waitForCopies }}
            timeoutSeconds: 120
            exec:
              command:
                - sh
                - -ec
                - |
                  curl -fsSk --noproxy '*' --max-time 8 -o /dev/null {{ $scheme }}://127.0.0.1:9000/healthcheck
                  # /tmp outlives the container, so the name includes the container's start time.
                  marker=/tmp/recovered-`cut -d ' ' -f 22 /proc/1/stat`
                  [ -e $marker ] || exec /opt/atoll/bin/python -P -X pycache_prefix=/tmp/bytecode -m storage.administration.rollout $marker
            {{- else }}
            timeoutSeconds: 8
            httpGet: {path: /healthcheck, port: s3, scheme: {{ upper $scheme }}}
            {{- end }}
          {{- if $isCluster }}
          # Clients keep arriving until every proxy has learned that the pod is stopping.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          {{- end }}
          volumeMounts:
            {{- range until $disks }}
            - {name: data{{ add1 . }}, mountPath: /data{{ if gt $disks 1 }}{{ add1 . }}{{ end }}}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/atoll/tls, readOnly: true}
            {{- end }}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, mountPath: /etc/atoll/metrics, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            items: [{key: tls.crt, path: public.crt}, {key: tls.key, path: private.key}]
        {{- end }}
        {{- if .Values.metrics.enabled }}
        - name: metrics
          secret:
            secretName: {{ include "atoll.metricsSecret" . | quote }}
            items: [{key: metricsToken, path: token}]
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    {{- range until $disks }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data{{ add1 . }}
        annotations:
          atoll/name: {{ quote $name }}
          atoll/persistence.disks: {{ quote $disks }}
          atoll/clusterDomain: {{ quote $.Values.clusterDomain }}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $.Values.persistence.size }}}}
        {{- with $.Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
    {{- end }}
