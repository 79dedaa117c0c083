"""Attributes the findings of a search to historical bugs."""

from collections import defaultdict
from collections.abc import Sequence

from ..checks import Result, Status
from ..demonstrations import HARNESS_BUGS
from .bugs import Release, System
from .searches import Occurrence, Search

# With fewer runs, the absence of a bug means little. A search needs as many to be valid.
MIN_CONCLUSIVE_RUNS = 5


class Score:
    def __init__(self, system: System, release: Release, search: Search) -> None:
        self._system = system
        self._release = release
        self._search = search
        # The occurrences of each bug that was found, by its title.
        self.found: dict[str, list[Occurrence]] = defaultdict(list)
        # The remaining occurrences, by their name.
        self.others: dict[str, list[Occurrence]] = defaultdict(list)

        # A user sees one finding for each name. So a name counts only for the first bug that appears under it.
        owners: dict[str, str] = {}
        for occurrence in search.occurrences:
            if occurrence.version:
                release.require_version(occurrence.version)
            titles = [bug.title for bug in system.bugs if bug.matches(occurrence)]
            if titles:
                owners.setdefault(occurrence.plain_name, titles[0])
            owner = owners.get(occurrence.plain_name)
            if owner is not None and owner in titles:
                self.found[owner].append(occurrence)
            else:
                self.others[occurrence.name].append(occurrence)

    @property
    def _is_fixed(self) -> bool:
        return self._release == self._system.fixed

    @property
    def conclusive_runs(self) -> int:
        return self._search.conclusive_runs

    def judge(self, earlier_runs: int = 0) -> Result:
        """Other findings don't fail the check, because every one of these releases has further bugs.

        `earlier_runs` counts the conclusive runs of earlier searches of this release that showed no listed bug.
        """
        if failures := [doubt for doubt in self._search.doubts if doubt in HARNESS_BUGS]:
            return Result(Status.FAILED, failures[0])
        if self._is_fixed and self.found:
            return Result(Status.FAILED, f"the fixed version reports: {'; '.join(self.found)}")
        runs = earlier_runs + self.conclusive_runs
        if runs < MIN_CONCLUSIVE_RUNS and not self.found:
            return Result(Status.UNLUCKY, f"too few conclusive runs: {runs}")

        tally = f"found {len(self.found)} of {len(self._system.bugs)}"
        if not self._is_fixed and len(self.found) < self._system.min_found:
            return Result(Status.UNLUCKY, f"{tally}, but expected at least {self._system.min_found}")
        return Result(Status.PASSED, tally)

    def report(self) -> str:
        search = self._search
        kind = "fixed" if self._is_fixed else "affected"
        lines = [
            f"{self._system.name} {self._release.version} ({kind}): {search.verdict} after {search.runs} runs",
            f"  {search.command} --seed {search.seed}",
            f"  {search.directory}",
        ]
        for bug in self._system.bugs:
            occurrences = self.found.get(bug.title)
            if not occurrences:
                lines.append(f"  {'absent' if self._is_fixed else 'missed'}  {bug.title} ({bug.link})")
                continue
            lines.append(f"  found   {bug.title} ({bug.link}){'' if bug.specific else ', by symptom only'}")
            for name in dict.fromkeys(one.name for one in occurrences):
                lines.append(f"          {_describe([one for one in occurrences if one.name == name])}")
        lines += [f"  other   {_describe(occurrences)}" for occurrences in self.others.values()]
        lines += [f"  doubt   {doubt}" for doubt in search.doubts]
        return "\n".join(lines)


def _describe(occurrences: Sequence[Occurrence]) -> str:
    first = occurrences[0]
    runs = "1 run" if len(occurrences) == 1 else f"{len(occurrences)} runs"
    return f"after {first.seconds:.0f} s (seed {first.seed}, {runs} in all): {first.name}"
