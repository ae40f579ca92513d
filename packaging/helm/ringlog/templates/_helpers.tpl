{{/* A StatefulSet's name and its revision hash must fit into a label of 63 characters. */}}
{{- define "ringlog.name" -}}
{{- ternary .Release.Name (printf "%s-ringlog" .Release.Name) (contains "ringlog" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "ringlog.domain" -}}
{{ include "ringlog.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "ringlog.selector" -}}
app.kubernetes.io/name: ringlog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "ringlog.labels" -}}
{{ include "ringlog.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "ringlog.protocol" -}}
{{ if .Values.sasl.existingSecret }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end -}}

{{- define "ringlog.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{- define "ringlog.adminScheme" -}}
{{ if get .Values.config "admin.ssl.keystore.location" }}HTTPS{{ else }}HTTP{{ end }}
{{- end -}}

{{/* From three pods on, no setting depends on `replicas`, so scaling does not restart the other pods. */}}
{{- define "ringlog.settings" -}}
{{- $voters := list -}}
{{- range until (int .Values.initialVoters) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9192" . (include "ringlog.name" $) . (include "ringlog.domain" $)) -}}
{{- end -}}
node.id: ${env:NODE_ID}
log.dirs: /var/lib/ringlog
listeners: {{ include "ringlog.protocol" . }}://:9092
advertised.listeners: {{ include "ringlog.protocol" . }}://${env:POD_NAME}.{{ include "ringlog.domain" . }}:9092
controller.quorum.voters: {{ join "," $voters }}
{{- /* A sole voter with an empty volume must ask its peers, or it would create a second cluster. */}}
{{- if and (eq (int .Values.initialVoters) 1) (gt (int .Values.replicas) 1) }}
{{- $peers := list }}
{{- range until (int (min 3 .Values.replicas)) }}
{{- $peers = append $peers (printf "%s-%d.%s:9192" (include "ringlog.name" $) . (include "ringlog.domain" $)) }}
{{- end }}
controller.quorum.bootstrap.servers: {{ join "," $peers }}
{{- end }}
interbroker.listen: ":9192"
admin.listen: ":9644"
default.replication.factor: {{ min 3 .Values.initialVoters }}
min.insync.replicas: {{ min 2 .Values.initialVoters }}
{{- if .Values.interbroker.tls.existingSecret }}
interbroker.ssl.keystore.location: /etc/ringlog/interbroker-tls/{{ .Values.interbroker.tls.keystoreKey }}
interbroker.ssl.truststore.location: /etc/ringlog/interbroker-tls/{{ .Values.interbroker.tls.caKey }}
{{- end }}
{{- if and .Values.tls.existingSecret .Values.tls.keystoreKey }}
ssl.keystore.location: /etc/ringlog/tls/{{ .Values.tls.keystoreKey }}
{{- else if .Values.tls.existingSecret }}
ssl.keystore.key: ${file:/etc/ringlog/tls/tls.key}
ssl.keystore.certificate.chain: ${file:/etc/ringlog/tls/tls.crt}
{{- end }}
{{- if .Values.sasl.existingSecret }}
sasl.enabled.mechanisms: SCRAM-SHA-256,SCRAM-SHA-512
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: User:{{ .Values.sasl.superUser }}
{{- end }}
{{- end -}}

{{/* Not empty if clients must authenticate, whether `sasl` or `config` says so. */}}
{{- define "ringlog.isSecured" -}}
{{- if .Values.sasl.existingSecret }}true{{ end -}}
{{- range $name, $value := .Values.config -}}
  {{- if and (regexMatch `(authorizer\.class\.name|sasl\.enabled\.mechanisms|sasl\.jaas\.config)$` $name) $value }}true{{ end -}}
  {{- if and (hasSuffix "ssl.client.auth" $name) (eq (toString $value) "required") }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* `helm upgrade --reuse-values` omits the values that the installed chart does not have. */}}
{{- define "ringlog.hasNetworkPolicy" -}}
{{- if dig "enabled" true (.Values.networkPolicy | default dict) }}{{ include "ringlog.isSecured" . }}{{ end -}}
{{- end -}}

{{/* toJson keeps large numbers out of exponent notation. Kubernetes would expand $(NAME) and $$ in an argument. */}}
{{- define "ringlog.args" -}}
{{- range $name, $value := mergeOverwrite (include "ringlog.settings" . | fromYaml) .Values.config }}
{{- /* Helm reads the numbers of a values file as floats, so it may have rounded those from 2^53 on. */}}
{{- if and (kindIs "float64" $value) (or (ge $value 9007199254740992.0) (le $value -9007199254740992.0)) }}
{{- fail (printf "config: Helm cannot read the value of %s exactly, because the number is too large; put it in quotes, or pass it with --set-string" $name) }}
{{- end }}
{{- $text := ternary $value (toJson $value) (kindIs "string" $value) }}
- {{ printf "--set=%s=%s" $name $text | replace "$" "$$" | quote }}
{{- end }}
{{- end -}}
