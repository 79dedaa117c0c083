# 64 pods search a million seeds. Fill in the image and the volume claim. Needs Kubernetes 1.29 or later.
apiVersion: batch/v1
kind: Job
metadata:
  name: harness
spec:
  completionMode: Indexed
  completions: 64
  parallelism: 64
  # A pod that was killed is replaced, and continues. One that found a failure, or has wrong arguments, is not.
  backoffLimitPerIndex: 3
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions: [{type: DisruptionTarget, status: "True"}]
      - action: FailIndex
        onExitCodes: {operator: In, values: [1, 254]}
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, fsGroupChangePolicy: OnRootMismatch}
      containers:
        - name: harness
          image: YOUR-REGISTRY/harness:0.1.7   # built with the Dockerfile beside this file
          args: [sim, --nemesis=all, --seeds=0..1000000, --threads=1, --out=/results]
          env:
            - {name: HARNESS_PARTS, value: "64"}   # the same as completions
          resources:
            requests: {cpu: "1", memory: 1Gi}
          volumeMounts:
            - {name: results, mountPath: /results}
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: YOUR-CLAIM   # all pods write to it: ReadWriteMany
