# A campaign of 100,000 seeds on eight pods. Each pod runs one share and writes it to the shared volume; a last step,
# anywhere with that volume, puts them together:
#
#   holdfast report merge /campaign/shard-* --out /campaign/merged
#
# A pod that was evicted is replaced by one that goes on where it was. Kubernetes would count that as a failure; the first rule
# says that it is none. Exit codes 1 to 5 are results or bad input, not accidents: such a pod is not run again.
# holdfast:latest is an image of yours that holds bin/holdfast, a static program, and nothing else.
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
