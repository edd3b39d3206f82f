apiVersion: v1
kind: Service
metadata:
  name: {{ include "atoll.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "atoll.selector" . | nindent 4 }}
  ports:
    - {name: s3, port: 9000, appProtocol: {{ include "atoll.scheme" . }}}
    - {name: console, port: 9001, appProtocol: {{ include "atoll.scheme" . }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "atoll.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
    app.kubernetes.io/component: store
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # nodes must find each other to become ready
  selector: {{- include "atoll.selector" . | nindent 4 }}
  ports:
    - {name: s3, port: 9000}
    - {name: nodes, port: 6201}
