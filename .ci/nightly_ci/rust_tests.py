"""Turns the workspace's tests into checks. Every test belongs to exactly one group, so none is left out.

The test binaries run without Cargo, which can't select one library's tests without changing the features of the build.
"""

import enum
import json
import os
import re
import shutil
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from .checks import Check, SetupError, excluded
from .context import Context
from .outcomes import judge_command, judge_test
from .shell import Output, quote

# Tests that time out, or miss a fixed schedule, when other tests compete for the CPU.
NEED_IDLE_MACHINE = (
    "auth::lifecycle::token_that_is_used_only_for_reads_stays_valid",
    "cluster_collections::million_members_are_copied_without_a_failover",
    "large_data::rolling_restart_",
    "relay::handover_",
    "runs::recorded_faults_show_the_same_bug_again",
)


class Group(enum.Enum):
    ORDINARY = enum.auto()
    # Whole runs whose result doesn't depend on the load.
    DETERMINISTIC_RUNS = enum.auto()
    REAL_RUNS = enum.auto()
    NEEDS_IDLE_MACHINE = enum.auto()
    NEEDS_ORDERS_PACKAGES = enum.auto()
    NEEDS_ROOT = enum.auto()
    NEEDS_RECENT_COMPOSE = enum.auto()
    NEEDS_RECENT_ETCD = enum.auto()
    NEEDS_SHARED_INPUTS = enum.auto()


@dataclass(frozen=True)
class Binary:
    # The source file, relative to the repository.
    name: str
    path: Path
    crate: Path
    tests: dict[str, Group]


def classify(test: str, is_ignored: bool) -> Group:
    if is_ignored and "::shared_" in test:
        return Group.NEEDS_SHARED_INPUTS
    if is_ignored and "::real_file_systems::" in test:
        return Group.NEEDS_ROOT
    if test.startswith("auth::differential::"):
        return Group.NEEDS_RECENT_ETCD
    if is_ignored and test.startswith(("runs::containers::", "runs::orders_in_containers::")):
        return Group.NEEDS_RECENT_COMPOSE
    if test.startswith(("runs::orders::", "runs::manual::guides::retries")):
        return Group.NEEDS_ORDERS_PACKAGES
    if test.startswith(("runs::searches::", *NEED_IDLE_MACHINE)):
        return Group.NEEDS_IDLE_MACHINE
    if test.startswith(("runs::course::", "runs::file_system::", "runs::virtual_")):
        return Group.DETERMINISTIC_RUNS
    if test.startswith(("runs::", "bench::")):
        return Group.REAL_RUNS
    return Group.ORDINARY


def build(context: Context) -> str:
    """Builds the tests and the programs in target/debug, and returns Cargo's messages.

    Every part that needs them calls this again, because `cargo harness` replaces the harness with a partial build.
    """
    return context.shell.require("cargo test --workspace --locked --no-run --message-format json-render-diagnostics")


def find_binaries(context: Context) -> list[Binary]:
    def names(command: str, crate: Path) -> list[str]:
        return re.findall(r"^(\S+): test$", context.shell.require(command, crate), re.MULTILINE)

    binaries = []
    for message in map(json.loads, build(context).splitlines()):
        if not message.get("executable") or not message["profile"]["test"]:
            continue
        path = Path(message["executable"])
        crate = Path(message["manifest_path"]).parent
        listing = f"{quote(path)} --list --format terse"
        ignored = set(names(f"{listing} --ignored", crate))
        tests = {test: classify(test, test in ignored) for test in names(listing, crate)}
        source = Path(message["target"]["src_path"]).relative_to(context.root)
        binaries.append(Binary(str(source), path, crate, tests))
    return sorted(binaries, key=lambda binary: binary.name)


def single_tests(context: Context, group: Group, max_attempts: int = 1, **env: str) -> list[Check]:
    """Returns a check for each test of a group. Each test gets its own process, output and entry in the ledger."""

    def check(binary: Binary, test: str) -> Check:
        name = f"{binary.crate.relative_to(context.root)} {test}"
        return Check(name, lambda: judge_test(_run(context, binary, test, env)), max_attempts)

    binaries = find_binaries(context)
    checks = [check(binary, test) for binary in binaries for test in binary.tests if binary.tests[test] is group]
    if not checks:
        raise SetupError(f"no test is in the group {group.name}; update `classify` if tests were renamed")
    return checks


def ordinary_tests(context: Context, **env: str) -> Iterator[Check]:
    """Yields a check for each test binary, which runs the tests that are in no special group."""

    def check(binary: Binary) -> Check:
        skips = " ".join(f"--skip {test}" for test, group in binary.tests.items() if group is not Group.ORDINARY)
        return Check(binary.name, lambda: judge_command(_run(context, binary, skips, env)))

    for binary in find_binaries(context):
        yield check(binary)
        for test, group in binary.tests.items():
            if group is Group.NEEDS_SHARED_INPUTS:
                yield excluded(test, "its inputs aren't in the repository; .ci/run runs it where they exist")


def _run(context: Context, binary: Binary, selection: str, env: Mapping[str, str]) -> Output:
    config = tomllib.loads((context.root / ".cargo/config.toml").read_text())
    variables = {
        # As under Cargo, the user's environment overrides the configuration.
        **{name: os.environ.get(name, value) for name, value in config["env"].items()},
        **_cargo_variables(context, binary.crate),
        "HARNESS_NIGHT": "long" if context.is_long else "1",
        **env,
    }
    command = f"{quote(binary.path)} --include-ignored --show-output --exact {selection}"
    return context.shell.run(command, binary.crate, variables)


def _cargo_variables(context: Context, crate: Path) -> dict[str, str]:
    """Returns the variables that Cargo would set for a test of this crate, as far as our tests read them."""
    name = tomllib.loads((crate / "Cargo.toml").read_text())["package"]["name"]
    version = tomllib.loads((context.root / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    return {
        "CARGO": shutil.which("cargo") or "cargo",
        "CARGO_MANIFEST_DIR": str(crate),
        "CARGO_PKG_NAME": name,
        "CARGO_PKG_VERSION_MAJOR": version.split(".")[0],
    }
