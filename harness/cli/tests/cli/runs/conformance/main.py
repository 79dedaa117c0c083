"""Runs each probe in its own process, and prints its result. Usage: main.py HOST"""

import importlib
import os
import signal
import tempfile

from probe import PROBES

# Only a probe that hangs takes this long.
TIMEOUT = 60

for module in ["clocks", "files", "processes", "sockets"]:
    importlib.import_module(f"probe_{module}")

for function in PROBES:
    with tempfile.TemporaryDirectory() as directory:
        child = os.fork()
        if child == 0:
            os.chdir(directory)
            signal.alarm(TIMEOUT)
            os.write(1, f"{function.__name__}: {function()}\n".encode())
            os._exit(0)
        status = os.waitpid(child, 0)[1]
        assert status == 0, f"{function.__name__} ended with status {status}"
