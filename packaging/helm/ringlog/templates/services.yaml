apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringlog.name" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringlog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Brokers must resolve each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {{- include "ringlog.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: interbroker, port: 9192, targetPort: interbroker}
    - {name: admin, port: 9644, targetPort: admin}
---
# The bootstrap address for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringlog.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringlog.labels" . | nindent 4 }}
spec:
  selector: {{- include "ringlog.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
