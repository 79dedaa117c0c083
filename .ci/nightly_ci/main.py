"""Runs the checks that need luck, an idle machine, a lot of time or third-party software.

Each check runs once and must pass. Only an attempt that reports bad luck is retried. Results are recorded for the
current commit in target/nightly/results.jsonl, so the same command continues an interrupted run.
"""

import argparse
import json
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from .checks import SetupError
from .context import Context, Part
from .ledger import Ledger, checkout_revision, short_hash, untracked_sources
from .runner import CheckoutChangedError, Runner
from .shell import Shell, StoppedError
from .table import RED, print_table

ROOT = Path(__file__).resolve().parents[2]
# These variables make tests accept any output, test a different program, or print their skips in mid-line.
TEST_OVERRIDES = ("UPDATE_GOLDENFILES", "SNAPSHOTS", "HARNESS", "RAFT_NODE", "TOXIPROXY_URL", "RUST_TEST_NOCAPTURE")


def main(all_parts: Sequence[Part], prepare: Callable[[Context], None], root: Path = ROOT) -> int:
    """Runs the parts that the command line selects, and returns the exit code. `prepare` runs before the first part."""
    parts = {part.name: part for part in all_parts}
    arguments = _parse_arguments(parts)
    if arguments.list:
        print(json.dumps(list(parts)))
        return 0

    names = list(dict.fromkeys(arguments.parts or parts))
    target = root / os.environ.get("CARGO_TARGET_DIR", "target")
    checkout = checkout_revision(root)
    ledger = Ledger(target / "nightly/results.jsonl", checkout + _variant(arguments.long))
    if not arguments.status:
        context = start_context(root, target, arguments.long)
        runner = Runner(context, ledger, checkout, arguments.retry_failed, arguments.only)
        try:
            _exclude_outside_inputs(context)
            prepare(context)
            for name in names:
                runner.run_part(parts[name])
        except StoppedError:
            print("interrupted; run the same command again to continue", file=sys.stderr)
        except CheckoutChangedError:
            print("error: the checkout changed during the run; use a separate clone for nightly CI", file=sys.stderr)
        except SetupError as error:
            print(f"error: {error}", file=sys.stderr)
            return RED
    return print_table(ledger, names, is_whole=len(names) == len(parts))


def start_context(root: Path, target: Path, is_long: bool) -> Context:
    """Creates the directory for this invocation's logs, and a shell that stops on Ctrl-C."""
    out = target / "nightly" / f"{time.strftime('%Y%m%dT%H%M%S')}-{os.getpid()}"
    out.mkdir(parents=True)
    print(f"logs: {out}", flush=True)
    context = Context(root, target, out, Shell(root, out), is_long)
    _stop_on_signals(context.shell)
    return context


def _exclude_outside_inputs(context: Context) -> None:
    """Keeps untracked files and the user's variables from deciding a result that is recorded for the commit."""
    if untracked := untracked_sources(context.root, context.target):
        raise SetupError(f"{untracked[0]} is untracked; add or remove the files that `git status` lists")
    for name in TEST_OVERRIDES:
        os.environ.pop(name, None)


def _variant(is_long: bool) -> str:
    """Returns a suffix for the revision, which keeps results apart if they tested something else."""
    suffix = "+long" if is_long else ""
    if binary := os.environ.get("OPTIMIZED_HARNESS"):
        suffix += f"+binary.{short_hash(Path(binary).read_bytes())}"
    return suffix


def _stop_on_signals(shell: Shell) -> None:
    signals = [signal.SIGINT, signal.SIGTERM]
    # Under `nohup`, the run must survive the end of its terminal.
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signals.append(signal.SIGHUP)
    for number in signals:
        signal.signal(number, lambda *_: shell.stop())


def _parse_arguments(parts: dict[str, Part]) -> argparse.Namespace:
    descriptions = "\n".join(f"  {name:<11} {part.plan.__doc__}" for name, part in parts.items())
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog=f"parts:\n{descriptions}\n\n"
        "Exit code: 0 green, 1 a check failed, 2 wrong arguments, 3 a check was skipped or hasn't run yet.\n"
        "Example:   .ci/nightly searches readme",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help="the parts to run (default: all)")
    parser.add_argument("--only", default="", metavar="TEXT", help="run only the checks whose names contain TEXT")
    parser.add_argument("--status", action="store_true", help="print what hasn't passed yet, and run nothing")
    parser.add_argument("--long", action="store_true", help="run longer soak tests and wider seed sweeps")
    parser.add_argument("--retry-failed", action="store_true", help="repeat failed checks, after fixing the machine")
    parser.add_argument("--list", action="store_true", help="print the names of the parts as JSON, and run nothing")
    arguments = parser.parse_args()
    for name in arguments.parts:
        if name not in parts:
            parser.error(f"there is no part {name}; choose from {', '.join(parts)}")
    binary = os.environ.get("OPTIMIZED_HARNESS")
    if binary and not Path(binary).is_file():
        parser.error(f"OPTIMIZED_HARNESS is {binary}, which is not a file")
    return arguments
