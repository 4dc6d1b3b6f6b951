# Runs a campaign as a job of Google Cloud Run: `gcloud run jobs replace campaign.yml`, then
# `gcloud run jobs execute reenact-campaign`.
#
# A task is killed after ten minutes unless `timeoutSeconds` says more. Cloud Run repeats every task
# that fails, but a failure of `reenact` is a result, so `maxRetries` is 0. The memory of a task is its
# only disk, so the corpus needs a volume. NFS supports everything that a corpus needs.
#
# When all tasks have ended, join their directories with `reenact corpus merge /corpus/*`. Its exit status
# is that of the whole campaign.
apiVersion: run.googleapis.com/v1
kind: Job
metadata:
  name: reenact-campaign
spec:
  template:
    spec:
      taskCount: 8
      parallelism: 8
      template:
        spec:
          timeoutSeconds: 21600
          maxRetries: 0
          containers:
            - image: registry.example/reenact:latest
              command: ["/bin/sh", "-c"]
              args: ["exec reenact fuzz --minutes 330 --jobs 4 --shard auto --new-build --corpus /corpus/$CLOUD_RUN_TASK_INDEX --json"]
              resources:
                limits: { cpu: "4", memory: 8Gi }
              volumeMounts:
                - { name: corpus, mountPath: /corpus }
          volumes:
            - name: corpus
              nfs: { server: 10.0.0.2, path: /reenact }
