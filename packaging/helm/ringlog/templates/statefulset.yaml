{{- if and .Values.replicas (lt (int .Values.replicas) (int .Values.initialVoters)) }}
{{- fail "replicas must be at least initialVoters; to install fewer than three brokers, also set initialVoters=1" }}
{{- end }}
{{- if get .Values.config "admin.ssl.truststore.location" }}
{{- fail "the kubelet's probes have no client certificate; remove admin.ssl.truststore.location and restrict the admin port with networkPolicy.adminFrom" }}
{{- end }}
{{- include "ringlog.checkUpgrade" . }}
{{- $name := include "ringlog.name" . }}
{{- $secrets := dict "tls" .Values.tls.existingSecret "interbroker-tls" .Values.interbroker.tls.existingSecret "sasl" .Values.sasl.existingSecret }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringlog.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ int64 .Values.replicas }}
  # No broker becomes ready without a quorum, so the pods must start together. Updates still replace one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "ringlog.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ringlog.selector" . | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      # Services named ringlog or kafka would add variables that look like settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int64 .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "ringlog.selector" . | nindent 20 }}
        {{- end }}
      {{- if .Values.sasl.existingSecret }}
      initContainers:
        - name: create-super-user
          {{- include "ringlog.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              for mechanism in SCRAM-SHA-256 SCRAM-SHA-512; do
                ringlog cluster init --once --data /var/lib/ringlog --add-scram "$mechanism=[name=$SUPER_USER]" </etc/ringlog/sasl/password
              done
          env:
            - name: SUPER_USER
              value: {{ .Values.sasl.superUser | quote }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ringlog}
            - {name: sasl, mountPath: /etc/ringlog/sasl, readOnly: true}
      {{- end }}
      containers:
        - name: broker
          {{- include "ringlog.container" . | nindent 10 }}
          command: [ringlog, serve]
          args: {{- include "ringlog.args" . | trim | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: RINGLOG_INTERBROKER_SECRET
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.interbroker.existingSecret | default (printf "%s-interbroker" $name) | quote }}
                  key: secret
            # For commands run with `kubectl exec`: the TLS certificate does not cover localhost.
            - name: RINGLOG_BROKERS
              value: $(POD_NAME).{{ include "ringlog.domain" . }}:9092
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: interbroker, containerPort: 9192}
            - {name: admin, containerPort: 9644}
          # Holds back rolling updates and evictions until this broker has rejoined its ISRs. Refilling a disk may take a day.
          startupProbe:
            httpGet: {path: /health/ready, port: admin, scheme: {{ include "ringlog.adminScheme" . | quote }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 17280
          # Fails on isolation, but not on a full disk: clients need the Service to read and to free space.
          readinessProbe:
            httpGet: {path: /health/ready, port: admin, scheme: {{ include "ringlog.adminScheme" . | quote }}}
            periodSeconds: 5
            timeoutSeconds: 5
          # Not /health, because a restart does not fix a full disk.
          livenessProbe:
            tcpSocket: {port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - {name: data, mountPath: /var/lib/ringlog}
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/ringlog/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ $secret | quote }}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "ringlog.claimSize" . | quote }}
