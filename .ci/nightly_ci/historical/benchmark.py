"""Installs a release of a system, and searches it without hints."""

import random
import tempfile
from dataclasses import dataclass
from pathlib import Path

from .. import installs
from ..checks import DEFAULT_ATTEMPTS, Check, Result, SetupError, Status
from ..context import Context
from ..demonstrations import EXIT_CODES
from ..shell import path_with, quote
from . import searches
from .bugs import Release, System
from .score import MIN_CONCLUSIVE_RUNS, Score

AFFECTED_DURATION = "10m"
FIXED_DURATION = "5m"


@dataclass(frozen=True)
class Benchmark:
    context: Context
    harness: Path
    system: System
    release: Release

    def check(self) -> Check:
        # One run can take up a whole search, for example if the system doesn't recover from a power failure. So the
        # runs of a fixed version add up over its attempts, and there are enough attempts for one run each.
        is_fixed = self.release == self.system.fixed
        attempts = MIN_CONCLUSIVE_RUNS if is_fixed else DEFAULT_ATTEMPTS
        earlier_runs = 0

        def attempt() -> Result:
            nonlocal earlier_runs
            try:
                score = self.search(self.install())
            except SetupError as error:
                return Result(Status.FAILED, str(error))
            # The final table leaves out checks that passed, but their times and misses are the point of this part.
            print(score.report(), flush=True)
            result = score.judge(earlier_runs)
            if is_fixed:
                earlier_runs += score.conclusive_runs
            return result

        return Check(f"{self.system.name} {self.release.version}", attempt, attempts)

    def install(self) -> Path:
        """Returns the path of the server."""
        release = self.release
        if not release.debian:
            return installs.conda_forge(self.context, f"{release.package}={release.version}") / self.system.program
        root = installs.debian_release(self.context, release.debian, release.package)
        server = next(root.glob(f"usr/*bin/{self.system.program}"), None)
        if not server:
            raise SetupError(f"{release.package} from Debian {release.debian} has no program {self.system.program}")
        return server

    def search(self, server: Path, seed: int | None = None, duration: str | None = None) -> Score:
        shell = self.context.shell
        # Debian may update a package within a release.
        self.release.require_version(shell.require(f"{quote(server)} --version"))
        env = {"PATH": path_with(installs.pypi(self.context, self.system.pypi))} if self.system.pypi else {}

        # A new seed for each search keeps us from tuning the search to one sequence of cases.
        if seed is None:
            seed = random.getrandbits(32)
        if duration is None:
            duration = FIXED_DURATION if self.release == self.system.fixed else AFFECTED_DURATION
        out = Path(tempfile.mkdtemp(prefix=f"{self.system.name}-{self.release.version}-", dir=self.context.out))
        # Servers that don't run as root must reach their data.
        out.chmod(0o755)

        flags = f"--system {self.system.name} --bin {quote(server)} --for {duration} --seed {seed} --no-shrink"
        output = shell.run(f"{quote(self.harness)} search {flags} --out {quote(out)}", env=env)
        if output.code not in EXIT_CODES.values():
            raise SetupError(f"the search exited with {output.code}; see {output.log}")
        return Score(self.system, self.release, searches.read(out / "latest-search"))
