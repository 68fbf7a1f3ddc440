# kubectl apply -f kubernetes-cronjob.yaml: a nightly campaign in four shards, as an Indexed Job.
# Kubernetes provides the shard number (JOB_COMPLETION_INDEX, from 0) but not the total, so --shards is
# needed. Each shard writes to its own folder on a shared volume. A second job merges them into
# /runs/index.html.
# The claim `chaos-runs` must have the access mode ReadWriteMany, because the pods may run on different nodes.
# Without privileges, expect no power losses and no exact replays. `whitewater doctor` shows what is available.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: chaos-nightly
spec:
  schedule: "40 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      completionMode: Indexed
      completions: 4
      parallelism: 4
      backoffLimitPerIndex: 2
      maxFailedIndexes: 4
      activeDeadlineSeconds: 7200
      podFailurePolicy:
        rules:
          - action: Ignore # the pod was evicted; its replacement continues the shard (--resume)
            onPodConditions: [{ type: DisruptionTarget }]
          - action: FailIndex # these exit codes are final, so do not retry
            onExitCodes: { containerName: whitewater, operator: In, values: [1, 2, 3, 4, 5, 70] }
      template:
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 90
          containers:
            - name: whitewater
              image: registry.example.com/my-server-with-whitewater:1 # your server, whitewater and whitewater.toml
              command:
                - sh
                - -c
                - |
                  mkdir -p "$WHITEWATER_RUNS_DIR"
                  # Copy the failures from earlier campaigns, which are retried first. A resumed shard keeps its own files.
                  cp -rn /runs/index.jsonl /runs/nights "$WHITEWATER_RUNS_DIR" 2>/dev/null
                  exec whitewater nightly --resume --shards 4 --time-budget 60m
              env:
                - name: WHITEWATER_NIGHT # the same in all shards
                  valueFrom: { fieldRef: { fieldPath: "metadata.labels['batch.kubernetes.io/job-name']" } }
                - name: PART
                  valueFrom: { fieldRef: { fieldPath: "metadata.annotations['batch.kubernetes.io/job-completion-index']" } }
                - name: WHITEWATER_RUNS_DIR
                  value: /runs/$(WHITEWATER_NIGHT)/part-$(PART)
              resources: # a shard that is starved of CPU gives unreliable results
                requests: { cpu: "4", memory: 4Gi }
                limits: { cpu: "4", memory: 4Gi }
              volumeMounts: [{ name: runs, mountPath: /runs }]
          volumes:
            - name: runs
              persistentVolumeClaim: { claimName: chaos-runs }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: chaos-index
spec:
  schedule: "50 5 * * *" # after the campaign's activeDeadlineSeconds have passed
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0 # its exit code is the campaign's verdict
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: whitewater
              image: registry.example.com/my-server-with-whitewater:1
              command:
                - sh
                - -c
                - |
                  # Use only tonight's results, so that yesterday's are not reported again.
                  night=$(find /runs -maxdepth 1 -name 'chaos-nightly-*' -mmin -240 | sort | tail -n 1)
                  test -n "$night" || { echo "no shard produced results tonight"; exit 3; }
                  exec whitewater report --merge "$night"/part-* --runs-dir /runs --night "$(basename "$night")"
              volumeMounts: [{ name: runs, mountPath: /runs }]
          volumes:
            - name: runs
              persistentVolumeClaim: { claimName: chaos-runs }
