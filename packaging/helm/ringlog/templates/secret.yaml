{{- if not .Values.interbroker.existingSecret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "ringlog.name" . }}-interbroker
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringlog.labels" . | nindent 4 }}
data:
  {{- /* An upgrade must keep the secret, or restarted brokers could not connect to the others. */}}
  {{- $installed := lookup "v1" "Secret" .Release.Namespace (printf "%s-interbroker" (include "ringlog.name" .)) }}
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $installed | quote }}
{{- end }}
