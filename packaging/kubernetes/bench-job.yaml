# Runs one benchmark on three pods. Set the image, the brokers and the load; see docs/distributed-benchmarks.md.
apiVersion: batch/v1
kind: Job
metadata:
  name: ringlog-bench
spec:
  completionMode: Indexed
  # Both must equal N in --worker=I/N, because workers wait for each other.
  completions: 3
  parallelism: 3
  # A worker cannot rejoin a run, and the others must be left to save their results. Needs Kubernetes 1.29.
  backoffLimitPerIndex: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ringlog-bench
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ringlog-bench
      containers:
        - name: worker
          image: registry.example.com/ringlog # Built from packaging/Containerfile.
          command: [ringlog, bench]
          args:
            - --brokers=$(BROKERS)
            - --workload=$(WORKLOAD)
            - --worker=$(JOB_COMPLETION_INDEX)/3
            - --run-id=$(RUN_ID)
            - --out=$(RESULTS)/$(RUN_ID)/worker-$(JOB_COMPLETION_INDEX)
            # Pods on one node cannot see which CPUs the others have chosen.
            - --unpinned
          env:
            - name: BROKERS
              value: kafka:9092
            - name: WORKLOAD
              value: typical
            - name: RESULTS
              value: /results
            - name: RUN_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['batch.kubernetes.io/controller-uid']
          # No CPU limit: throttling would show up as latency.
          resources:
            requests:
              cpu: "2"
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: ringlog-bench-results
