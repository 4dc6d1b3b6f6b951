#!/bin/bash
#SBATCH --job-name=reenact
#SBATCH --array=0-7
#SBATCH --cpus-per-task=4
#SBATCH --mem=8G
#SBATCH --time=06:00:00
#SBATCH --requeue
# Runs a campaign as a job array. `sbatch campaign.sh system.toml` tests a system file, whose programs all nodes
# must have, and `sbatch campaign.sh` the store. REENACT names the program, if it is not `target/sim/reenact`.
#
# If Slurm starts a task again, the task continues where it was. To run one task again yourself, call
# `sbatch --array=3 campaign.sh`. Slurm's variables describe only that submission, so SHARDS must equal
# the size of the whole array: `SHARDS=2 sbatch --array=0-1 campaign.sh`. When all tasks have ended, join their
# directories with `reenact corpus merge corpus/*`. Its exit status is that of the whole campaign.
set -euo pipefail
SHARDS=${SHARDS:-8}
reenact=${REENACT:-target/sim/reenact}
if [ $# -gt 0 ]; then "$reenact" doctor; fi
exec "$reenact" fuzz "$@" --minutes "${MINUTES:-330}" --shard "$((SLURM_ARRAY_TASK_ID + 1))/$SHARDS" \
    --jobs "${SLURM_CPUS_PER_TASK:-1}" --corpus "corpus/$SLURM_ARRAY_TASK_ID" --new-build
