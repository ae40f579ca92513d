# Storage for the results of bench-job.yaml, and a pod to copy them from: `kubectl cp` cannot read a completed pod.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ringlog-bench-results
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 5Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: ringlog-bench-results
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    fsGroup: 1000
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: results
      image: registry.example.com/ringlog # Built from packaging/Containerfile.
      command: [sleep, infinity]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: results
          mountPath: /results
          readOnly: true
  volumes:
    - name: results
      persistentVolumeClaim:
        claimName: ringlog-bench-results
