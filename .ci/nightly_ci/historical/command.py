"""Searches an old release of one system, or reads an earlier search, and prints which historical bugs it found."""

import argparse
import os
import sys
from pathlib import Path

from ..checks import SetupError, Status
from ..main import ROOT, start_context
from ..shell import StoppedError
from . import bugs, searches
from .benchmark import AFFECTED_DURATION, FIXED_DURATION, Benchmark
from .score import Score


def main() -> int:
    try:
        systems = bugs.load(ROOT)
        arguments = _parse_arguments(list(systems))
        score = _score(systems[arguments.system], arguments)
    except SetupError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    except StoppedError:
        print("interrupted", file=sys.stderr)
        return 2
    result = score.judge()
    print(score.report())
    print(f"{result.status.value}: {result.detail}")
    return 0 if result.status is Status.PASSED else 1


def _score(system: bugs.System, arguments: argparse.Namespace) -> Score:
    release = system.fixed if arguments.fixed else system.affected
    if arguments.score:
        return Score(system, release, searches.read(arguments.score))
    context = start_context(ROOT, ROOT / os.environ.get("CARGO_TARGET_DIR", "target"), is_long=False)
    benchmark = Benchmark(context, arguments.harness.absolute(), system, release)
    server = arguments.bin.absolute() if arguments.bin else benchmark.install()
    return benchmark.search(server, arguments.seed, arguments.duration)


def _parse_arguments(systems: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="Exit code: 0 nightly CI would accept the search, 1 it would retry or fail, 2 there is no score.\n"
        "Example:   .ci/historical-bugs etcd --harness target/release/harness --seed 7 --for 2m",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("system", choices=systems)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--harness", type=Path, metavar="PATH", help="run a search with this program")
    source.add_argument("--score", type=Path, metavar="DIR", help="score this search directory, and run nothing")
    parser.add_argument("--fixed", action="store_true", help="use the fixed version, which must show none of the bugs")
    parser.add_argument("--bin", type=Path, metavar="PATH", help="the server of that version (default: install it)")
    parser.add_argument("--seed", type=int, help="the first seed (default: random)")
    default = f"{AFFECTED_DURATION}, or {FIXED_DURATION} with --fixed"
    parser.add_argument("--for", dest="duration", help=f"how long to search (default: {default})")
    arguments = parser.parse_args()
    if arguments.score and (arguments.bin or arguments.duration or arguments.seed is not None):
        parser.error("--bin, --seed and --for need --harness")
    return arguments
