# A campaign of 100,000 seeds on eight pods. Each pod runs one shard and writes it to the shared volume. Merge the shards
# afterwards, on any machine with that volume:
#
#   holdfast report merge /campaign/shard-* --out /campaign/merged
#
# An evicted pod is replaced by one that resumes its shard; the first rule keeps Kubernetes from counting that as a failure.
# Exit codes 1 to 5 are verdicts or invalid input, so such a pod is not retried.
# holdfast:latest stands for your own image, which needs nothing but the static program bin/holdfast.
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-campaign
spec:
  completionMode: Indexed
  completions: 8
  parallelism: 8
  backoffLimitPerIndex: 3
  maxFailedIndexes: 8
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
      - action: FailIndex
        onExitCodes:
          operator: In
          values: [1, 2, 3, 4, 5]
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: campaign
          image: holdfast:latest
          command: [holdfast, campaign]
          args:
            - --seeds=100000
            - --commit=0123456789abcdef0123456789abcdef01234567
            - --shard=$(JOB_COMPLETION_INDEX)/8
            - --jobs=2
            - --resume
            - --out=/campaign/shard-$(JOB_COMPLETION_INDEX)
          env:
            - name: JOB_COMPLETION_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['batch.kubernetes.io/job-completion-index']
          resources:
            requests: { cpu: '2', memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: campaign, mountPath: /campaign }
      volumes:
        - name: campaign
          persistentVolumeClaim:
            claimName: holdfast-campaign
