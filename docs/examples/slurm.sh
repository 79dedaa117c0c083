#!/bin/sh
# 64 tasks search a million seeds. Submit it in a folder that all nodes share, with harness in PATH. Arguments replace
# the search: sbatch slurm.sh run --system etcd --nemesis kill --seeds 0..6400
#SBATCH --job-name=harness
#SBATCH --array=1-64
#SBATCH --cpus-per-task=1
#SBATCH --mem=2G
#SBATCH --time=4:00:00
#SBATCH --requeue
#SBATCH --open-mode=append

[ $# -gt 0 ] || set -- sim --nemesis all --seeds 0..1000000 --threads "$SLURM_CPUS_PER_TASK"
harness "$@" --out results
status=$?
# A part that was killed continues with its unfinished seeds, unless the system has changed.
if [ $status = 137 ] && [ "${SLURM_RESTART_COUNT:-0}" -lt 3 ]; then
    scontrol requeue "${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID"
fi
exit $status
