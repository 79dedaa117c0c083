"""The flags of the commands as keyword arguments, and how their values are written.

`time_limit=20` is `--time-limit 20`. `harness COMMAND --help` describes each flag.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Literal, TypedDict

# Python 3.9 cannot evaluate these.
if TYPE_CHECKING:
    PathLike = str | os.PathLike[str]
    #: A number counts seconds, or milliseconds for `link_delay` and `sync_delay`.
    Time = float | timedelta | str | None
    Names = str | Sequence[str] | None

_IN_MILLISECONDS = ("link-delay", "sync-delay")
_WITH_UNIT = ("for", "reduce-for")


class _Flags(TypedDict, total=False):
    #: No flag: variables that are added to the environment, for example for `{env.TOKEN}` in a system file.
    env: Mapping[str, str] | None
    junit: PathLike | None
    summary: PathLike | None
    time_limit: Time


class _CheckerFlags(_Flags, total=False):
    expect: Names
    isolation: str | None
    redelivery: Time
    settle: Time


class _DiskFlags(_Flags, total=False):
    crash_model: Literal["journal", "posix"] | None
    out: PathLike | None
    sector: int | None
    seed: int | None


class RunFlags(_CheckerFlags, _DiskFlags, total=False):
    """The flags of `harness run`."""

    always_ack: bool
    bin: PathLike | Mapping[str, PathLike] | None
    bug: Names
    capture: bool
    chain: int | None
    concurrency: int | str | None
    disk: Literal["real", "lossy", "faulty"] | None
    disk_size: int | None
    fail_fast: bool
    fail_on_crash: bool
    failover_time: Time
    failover_timeout: Time
    fencing: bool
    interval: Time | Sequence[float | timedelta]
    keep: Literal["unless-valid", "always", "never"] | None
    link_delay: Time
    long_fault: Time
    lose_startup_writes: bool
    nemesis: Names
    network: Literal["private", "proxy"] | None
    no_compaction_at_deletions: bool
    no_progress_requests: bool
    nodes: int | str | Mapping[str, int] | None
    op_timeout: Time
    rate: float | None
    reads: str | None
    recovery_time: Time
    replay: PathLike | None
    schedule: PathLike | None
    seeds: range | str | None
    set: Mapping[str, object] | str | None
    setup_timeout: Time
    start_timeout: Time
    stay_open: int | None
    steer_elections: bool
    strict: bool
    sync_delay: Time
    toxiproxy: str | None
    upgrade_to: PathLike | None
    virtual_time: bool
    workload: str | None


class SearchFlags(RunFlags, total=False):
    """The flags of `harness search`. `for_` is `--for`."""

    for_: Time
    ignore: Names
    known: PathLike | None
    no_shrink: bool
    reduce_for: Time
    threads: int | None


class CheckFlags(_CheckerFlags, total=False):
    """The flags of `harness check`."""

    format: str | None
    html: PathLike | None
    initial: object
    lease_time: Time
    max_memory: int | None
    model: str | None
    model_program: str | None
    online: bool
    semantics: str | None
    threads: int | None
    time_unit: Literal["ns", "us", "ms", "s"] | None
    together: bool


class CrashFlags(_DiskFlags, total=False):
    """The flags of `harness crash`."""

    check_timeout: Time
    max_states: int | None
    no_shrink: bool
    reduce_for: Time
    setup: str | None
    threads: int | None


def _words_of(flags: Mapping[str, object]) -> Iterator[str]:
    for keyword, value in flags.items():
        name = keyword.rstrip("_").replace("_", "-")
        if value is True:
            yield f"--{name}"
        elif isinstance(value, Mapping):
            yield from (f"--{name}={key}={setting}" for key, setting in value.items())
        elif isinstance(value, (list, tuple)):
            # A text to ignore may contain a comma.
            groups = [[one] for one in value] if name == "ignore" else [value]
            yield from (f"--{name}={','.join(_text_of(name, one) for one in group)}" for group in groups if group)
        elif value is not False and value is not None:
            yield f"--{name}={_text_of(name, value)}"


def _text_of(name: str, value: object) -> str:
    if isinstance(value, range):
        if value.step != 1:
            raise ValueError(f"`{name}` must be a range without a step")
        return f"{value.start}..{value.stop}"
    if isinstance(value, timedelta):
        value = round(value / timedelta(milliseconds=1)) if name in _IN_MILLISECONDS else value.total_seconds()
    if name in _WITH_UNIT and isinstance(value, (int, float)):
        return f"{round(value * 1000)}ms"
    return str(value)
