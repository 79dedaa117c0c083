"""Validates the manifest, and runs its pods with the environment that Kubernetes gives them, on fewer seeds."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

import kubernetes_validate
import yaml

harness = sys.argv[1]
job = yaml.safe_load((Path(__file__).parent / "../../../docs/examples/kubernetes.yaml").read_text())
kubernetes_validate.validate(job, "1.33", strict=True)

[container] = job["spec"]["template"]["spec"]["containers"]
[mount] = container["volumeMounts"]
environment = {variable["name"]: variable["value"] for variable in container["env"]}
with tempfile.TemporaryDirectory() as volume:
    arguments = [word.replace(mount["mountPath"], volume).replace("..1000000", "..70") for word in container["args"]]
    for index in range(job["spec"]["completions"]):
        pod = subprocess.run([harness, *arguments], env={**environment, "JOB_COMPLETION_INDEX": str(index)})
        # A part of so few seeds is unknown if they happen to be inconclusive.
        assert pod.returncode in (0, 2), pod
    merged = json.loads(subprocess.run([harness, "merge", "--json", volume], stdout=subprocess.PIPE).stdout)
assert (merged["verdict"], merged["parts"], merged["runs"]) == ("valid", 64, 70), merged
