{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "ringlog.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringlog.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The supplied alert rules expect the job name `ringlog`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "ringlog.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      scheme: {{ include "ringlog.adminScheme" . | lower }}
      {{- with .Values.podMonitor.tlsConfig }}
      tlsConfig: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
