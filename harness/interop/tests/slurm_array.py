"""Starts Slurm in the current folder, submits the example as an array of 8, and kills one part while it works.

It must be process 1 of new namespaces for processes, network and host name.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

assert os.getpid() == 1
HERE = Path.cwd()
SEEDS = 2400
SEARCH = f"sim --time-limit 2 --seeds 0..{SEEDS} --threads 1"


def output(command, *more, check=True):
    return subprocess.run([*command.split(), *more], check=check, stdout=subprocess.PIPE, text=True).stdout


def until(condition, pause=0.1):
    deadline = time.monotonic() + 300
    while not (found := condition()):
        assert time.monotonic() < deadline, output("squeue")
        time.sleep(pause)
    return found


def start_slurm():
    socket.sethostname("localhost")
    output("ip link set lo up")
    # With no other address than 127.0.0.1, glibc resolves no name for Slurm.
    output("ip address add 127.0.0.2/8 dev lo")
    Path("key").write_bytes(os.urandom(128))
    output("munged --force", *(f"--{name}={HERE}/{name.removesuffix('-file')}" for name in ["key-file", "socket", "pid-file", "log-file", "seed-file"]))
    Path("slurm.conf").write_text(f"""
ClusterName=test
SlurmctldHost=localhost
AuthInfo=socket={HERE}/socket
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=sched_interval=1,batch_sched_delay=0
SlurmdParameters=config_overrides
StateSaveLocation={HERE}/state
SlurmdSpoolDir={HERE}/spool
SlurmctldPidFile={HERE}/slurmctld.pid
SlurmdPidFile={HERE}/slurmd.pid
NodeName=localhost CPUs=8 RealMemory=32000
PartitionName=all Nodes=ALL Default=YES
""")
    os.environ["SLURM_CONF"] = str(HERE / "slurm.conf")
    for daemon in ["slurmctld", "slurmd"]:
        with open(f"{daemon}.log", "w") as log:
            subprocess.Popen([daemon, "-D"], stdout=log, stderr=log)
    until(lambda: "idle" in output("sinfo", check=False))


def runs_of_third_part():
    file = Path("results/part-3-of-8/part.json")
    return file.exists() and json.loads(file.read_text())["results"]["runs"]


def is_third_part(process):
    try:
        return (process / "comm").read_text() == "harness\n" and b"SLURM_ARRAY_TASK_ID=3\0" in (process / "environ").read_bytes()
    except OSError:  # it has ended
        return False


os.environ["PATH"] = f"{Path(sys.argv[1]).parent}:{os.environ['PATH']}"
start_slurm()
job = output("sbatch --parsable --array=1-8", Path(__file__).parent / "../../../docs/examples/slurm.sh", *SEARCH.split()).strip()
until(runs_of_third_part, pause=0.005)
[process] = filter(is_third_part, Path("/proc").glob("[0-9]*"))
os.kill(int(process.name), signal.SIGKILL)
until(lambda: output("squeue --noheader --format=%T") == "PENDING\n")
finished = runs_of_third_part()
assert 0 < finished < SEEDS / 8, finished
# Otherwise Slurm lets a requeued task wait for two minutes.
output(f"scontrol update JobId={job}_3 StartTime=now+2")
until(lambda: not output("squeue --noheader"))

runs = "run" if finished == 1 else "runs"
assert f"; {finished} {runs} finished earlier" in Path(f"slurm-{job}_3.out").read_text()
whole = json.loads(output(f"harness {SEARCH} --part 1/1 --out whole --json"))
merged = json.loads(output("harness merge results --json"))
for key in ["verdict", "runs", "ops", "checksum", "situations"]:
    assert merged[key] == whole[key], (merged, whole)
print(f"part 3/8 was killed after {finished} runs; merged: {merged['runs']} runs, with the checksum of one process")
