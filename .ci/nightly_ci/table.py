"""Prints everything that didn't pass at its first attempt, and derives the exit code."""

from collections import Counter
from collections.abc import Sequence

from .checks import Status
from .ledger import Ledger, Progress

GREEN = 0
RED = 1
INCOMPLETE = 3


def print_table(ledger: Ledger, parts: Sequence[str], is_whole: bool) -> int:
    """Prints the results of these parts, and returns the exit code. `is_whole` is true if no part is left out."""
    print(f"\n== results for {ledger.revision}")
    totals: Counter[str] = Counter()
    for part in parts:
        totals += _print_part(part, ledger.progress(part))

    if totals["failed"]:
        word, code = "red", RED
    elif totals["skipped"] or totals["not finished"] or totals["parts not started"]:
        word, code = "incomplete", INCOMPLETE
    else:
        word, code = "green", GREEN
    scope = "all parts" if is_whole else ", ".join(parts)
    counts = ", ".join(f"{count} {name}" for name, count in totals.most_common())
    print(f"\n== {word} ({scope}): {counts}")
    return code


def _print_part(part: str, progress: Progress) -> Counter[str]:
    if not progress.checks and not progress.setup_error:
        print(f"{part}: not started")
        return Counter(["parts not started"])

    totals = Counter(_category(progress, check) for check in progress.checks)
    passed = sum(progress.status(check) is Status.PASSED for check in progress.checks)
    print(f"{part}: {passed} of {len(progress.checks)} passed, {sum(progress.seconds.values()):.0f} s in checks")
    if progress.setup_error:
        totals["failed"] += 1
        _print_row(Status.FAILED.value, "setup", progress.setup_error.splitlines())

    for check in progress.checks:
        attempts = progress.attempts.get(check, [])
        setbacks = [result for result in attempts if result.status is not Status.PASSED]
        if not attempts:
            _print_row("NOT RUN", check, [])
        elif setbacks:
            details = []
            for result in setbacks:
                details += result.detail.splitlines()
                if result.log:
                    details.append(f"see {result.log.with_suffix('.*')}")
            _print_row(attempts[-1].status.value, check, details)
    return totals


def _category(progress: Progress, check: str) -> str:
    status = progress.status(check)
    if status is None or status is Status.UNLUCKY:
        return "not finished"
    if status is Status.PASSED and any(result.status is Status.FAILED for result in progress.attempts[check]):
        return "passed only with --retry-failed"
    return status.name.lower()


def _print_row(status: str, name: str, details: Sequence[str]) -> None:
    print(f"  {status:<8} {name}")
    for line in details:
        print(f"{'':<13}{line}")
