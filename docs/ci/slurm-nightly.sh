#!/bin/bash
# bash slurm-nightly.sh [FLAGS]: submits a nightly campaign in four shards, and a job that merges their results.
# FLAGS are passed to `whitewater nightly`. Instead of --night and --runs-dir, set WHITEWATER_NIGHT and
# WHITEWATER_RUNS_DIR. No --shard flag is needed: Whitewater reads SLURM_ARRAY_TASK_ID and related variables.
# `%1` runs one shard at a time; remove it if each shard gets at least four dedicated cores.
set -euo pipefail
runs=${WHITEWATER_RUNS_DIR:-$PWD/runs} # must be on a shared file system

if [ -z "${SLURM_JOB_ID:-}" ]; then # started by hand or by cron
  night=$(sbatch --parsable --job-name=chaos --array=0-3%1 --cpus-per-task="${CPUS:-4}" --time=02:00:00 --requeue \
    --output="$runs-%A-%a.log" "$0" "$@")
  sbatch --job-name=chaos-index --dependency="afterany:$night" --output="$runs-$night.log" "$0" "$night" "${WHITEWATER_NIGHT:-slurm-$night}"
elif [ -n "${SLURM_ARRAY_JOB_ID:-}" ]; then # one shard
  part=$runs-$SLURM_ARRAY_JOB_ID/part-$SLURM_ARRAY_TASK_ID
  mkdir -p "$part"
  # Copy the failures from earlier campaigns, which are retried first.
  cp -rn "$runs/index.jsonl" "$runs/nights" "$part/" 2>/dev/null || true
  # With --resume, a requeued task continues its shard.
  exec whitewater nightly --resume --runs-dir "$part" "$@"
else # the merge job, which runs even if shards failed
  exec whitewater report --merge "$runs-$1"/part-* --runs-dir "$runs" --night "$2"
fi
