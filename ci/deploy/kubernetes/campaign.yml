# Runs a campaign as an Indexed Job: `kubectl apply -f campaign.yml`.
#
# Build the image with ci/deploy/docker/Dockerfile, and copy the folder of your system file to /work in it. SYSTEM names
# the file. If it is empty, the campaign tests the store, which needs neither of the two profiles.
#
# Each node needs the profiles of ci/deploy/docker. Copy `reenact-seccomp.json` to /var/lib/kubelet/seccomp, and load
# `reenact-apparmor`. If the nodes have no AppArmor, remove `appArmorProfile`. The Pod Security level `baseline` accepts
# these pods.
#
# For a compose file, also put the output of `docker save` into the image, and name it in REENACT_IMAGES.
#
# Each pod has its own folder on the volume. When all pods have ended, join the folders with
# `reenact corpus merge`. Its exit status is that of the whole campaign.
#
# Kubernetes does not tell a pod how many pods there are, so REENACT_SHARDS must equal `completions`.
# `--jobs` must equal the CPUs that the pod requests, because Reenact would count those of the whole
# machine.
#
# The pods run on several nodes, so the storage class of the volume must support ReadWriteMany.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: reenact-corpus
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: reenact-campaign
spec:
  completionMode: Indexed
  completions: 8
  parallelism: 8
  # A pod that starts again continues, because its corpus lists the finished seeds.
  backoffLimitPerIndex: 3
  podFailurePolicy:
    rules:
      # An evicted pod has not failed. Its exit status may be any, so this rule comes first.
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
      # These statuses are results. Another attempt would not change them.
      - action: FailIndex
        onExitCodes:
          operator: In
          values: [1, 2, 3, 4]
  template:
    spec:
      restartPolicy: Never
      securityContext: { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
      containers:
        - name: reenact
          image: registry.example/reenact:latest
          command: ["/bin/sh", "-c"]
          args:
            - >-
              exec reenact fuzz $SYSTEM --minutes $MINUTES --jobs 4 --shard auto --new-build
              --corpus /corpus/$JOB_COMPLETION_INDEX --json
          # Simulated machines need namespaces and mounts, but no root and no capability.
          securityContext:
            seccompProfile: { type: Localhost, localhostProfile: reenact-seccomp.json }
            appArmorProfile: { type: Localhost, localhostProfile: reenact }
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          env:
            - name: SYSTEM
              value: /work/system.toml
            - name: REENACT_SHARDS
              value: "8"
            - name: MINUTES
              value: "300"
            # Unpacked images and recording runs go here, because the user has no home directory.
            - name: REENACT_CACHE
              value: /cache
          resources:
            requests: { cpu: "4", memory: 4Gi }
            limits: { memory: 8Gi }
          volumeMounts:
            - { name: corpus, mountPath: /corpus }
            - { name: cache, mountPath: /cache }
      volumes:
        - name: corpus
          persistentVolumeClaim:
            claimName: reenact-corpus
        - name: cache
          emptyDir: {}
