{{- if include "ringlog.hasNetworkPolicy" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ringlog.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringlog.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "ringlog.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  # The kubelet's probes need no rule, because a pod's own node is always admitted.
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "ringlog.selector" . | nindent 14 }}
    - ports:
        {{- range splitList "," (get .Values.config "listeners" | default ":9092") | compact }}
        {{- $port := regexFind `:\d+$` (trim .) | trimPrefix ":" }}
        {{- if not $port }}
        {{- fail (printf "config: the NetworkPolicy needs the port of the listener %s; write it as a number, or set networkPolicy.enabled=false" .) }}
        {{- end }}
        - port: {{ $port }}
        {{- end }}
    - ports:
        - port: 9644
      from:
        {{- with (.Values.networkPolicy).adminFrom }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - namespaceSelector: {}
          podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [prometheus, prometheus-agent]}
        {{- end }}
{{- end }}
