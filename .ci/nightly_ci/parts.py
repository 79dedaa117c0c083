"""The parts of nightly CI. Each function builds and installs what its part needs, and yields the checks."""

import functools
import os
import platform
import random
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from . import catalog_effects, demonstrations, ideas, installs, instruction_counts, register_history, rust_tests
from .checks import DEFAULT_ATTEMPTS, Check, Result, Status, excluded
from .context import Context, Part
from .demonstrations import Demonstration
from .historical import bugs
from .historical.benchmark import Benchmark
from .outcomes import judge_command, judge_suite
from .rust_tests import Group, ordinary_tests, single_tests
from .shell import path_with, quote

DEMONSTRATION_PACKAGES = (
    "patroni[etcd3,psycopg3]==4.1.5 psycopg-binary pymongo kazoo pika nats-py redis duckdb==2.0.1 "
    "kinto[postgresql]==26.5.0 djangorestframework-simplejwt==5.5.1 tantivy==0.27.0 rocksdict==0.3.29"
)
# The conda-forge package of each program that Debian lacks.
DEMONSTRATION_PROGRAMS = {
    "mysqld": "mysql-server=8.4",
    "mysql": "mysql-client=8.4",
    "mongod": "mongodb",
    "valkey-server": "valkey-server=9.1.0",
    "valkey-cli": "valkey-server=9.1.0",
}
# The conda-forge package of each directory that a demonstration names in `--bin`.
DEMONSTRATION_RELEASES = {
    "etcd-3.4.7": "etcd=3.4.7",
    "etcd-3.4.16": "etcd=3.4.16",
    "postgres-12.3": "postgresql=12.3",
    "redis-7.0.0": "redis-server=7.0.0",
}


def prepare_machine(context: Context) -> None:
    # Debian puts some database servers where only root looks.
    os.environ["PATH"] += f"{os.pathsep}/usr/sbin"
    packages = (context.root / ".ci/test-packages.txt").read_text().split()
    print(context.shell.require(f".ci/install {' '.join(packages)}"), end="")
    if context.shell.run(".ci/has-containers").code == 0:
        os.environ["HARNESS_CONTAINERS"] = "1"


def succeeds(context: Context, name: str, command: str, **env: str) -> Check:
    return Check(name, lambda: judge_command(context.shell.run(command, env=env)))


def passes(context: Context, name: str, command: str, **env: str) -> Check:
    """Returns a check for a command that runs a test suite."""
    return Check(name, lambda: judge_suite(context.shell.run(command, env=env)))


def random_cases() -> dict[str, str]:
    """Returns the variables that make random tests try new cases. The first line of each log has the seed."""
    return {"PROPTEST_RNG_ALGORITHM": "cc", "PROPTEST_RNG_SEED": str(random.getrandbits(32))}


@functools.cache
def optimized_harness(context: Context) -> Path:
    """Returns the path of the optimized program, and builds it unless the user has named one."""
    source = os.environ.get("OPTIMIZED_HARNESS")
    if not source:
        # `instructions` needs the symbols.
        context.shell.require("cargo rustc --release --locked --package harness --bin harness -- -C strip=none")
    # `builds` and `packages` replace the file in target/release. The copy is alone in its directory, so putting that
    # on PATH hides no other program.
    copy = context.out / "bin/harness"
    copy.parent.mkdir()
    shutil.copy(source or context.target / "release/harness", copy)
    return copy


def builds(context: Context) -> Iterator[Check]:
    """`cargo harness` builds what it lacks, and simulated runs are the same in every build"""
    programs = ["cargo harness", quote(optimized_harness(context))]
    out = quote(context.out / "builds")

    def compare_digests() -> Result:
        digests = []
        for program in programs:
            output = context.shell.run(f"{program} sim --nemesis all --nodes 5 --seeds 0..100 --json --out {out}")
            if output.code != 0:
                return judge_command(output)
            digests.append(re.findall(r'"digest": "(\w+)"', output.stdout))
        if len(digests[0]) != 1 or digests[0] != digests[1]:
            return Result(Status.FAILED, f"expected the same digest twice, but got {digests}")
        return Result(Status.PASSED)

    yield succeeds(context, "cargo harness run", f"cargo harness run --time-limit 3 --out {out}")
    yield succeeds(context, "cargo harness bench", "cargo harness bench checker --quick --runs 1 --only register-1m")
    yield Check("100 simulated runs have the same digest with and without optimization", compare_digests)


def instructions(context: Context) -> Iterator[Check]:
    """the checker and the servers' cores execute about as many instructions as before"""
    if platform.machine() != "x86_64":
        yield excluded("instruction counts", "the baselines are for x86-64")
        return
    installs.debian(context, "valgrind")
    harness = optimized_harness(context)
    directory = context.out / "instructions"
    directory.mkdir()
    register_history.write(directory / "register.jsonl", 50_000)
    register_history.write(directory / "repeated-values.jsonl", 20_000, distinct_values=5)
    edn = context.shell.require(f"{quote(harness)} convert --to edn register.jsonl", directory)
    (directory / "register.edn").write_text(edn)
    for workload in instruction_counts.load(context.root):
        yield workload.check(context.shell, harness, directory)


def features(context: Context) -> Iterator[Check]:
    """lints for rarer sets of features and for the documentation; the examples that measure; generated code"""
    flags = f"--locked --target-dir {quote(context.target / 'lints')}"
    yield succeeds(context, "rustdoc", f"cargo doc {flags} --workspace --no-deps", RUSTDOCFLAGS="-D warnings")
    clippy = f"cargo clippy {flags} --no-default-features"
    servers = "--package raft-node --package cache-server --package event-store"
    yield succeeds(context, "clippy on the servers", f"{clippy} {servers} -- -D warnings")
    yield succeeds(context, "clippy on the harness", f"{clippy} --package harness --features full -- -D warnings")
    yield succeeds(context, "examples", "cargo build --locked --workspace --examples --all-features")
    generator = "cargo run --quiet --locked --manifest-path systems/wire/xtask/Cargo.toml"
    yield succeeds(context, "generated code", f"{generator} -- --check")


def properties(context: Context) -> Iterator[Check]:
    """all tests except whole runs, with every simulator seed, more cases and a random seed"""
    env = random_cases()
    yield from ordinary_tests(context, **env)

    # The profile of the tests does not optimize this crate.
    brute_force = "cargo test --release --locked --package transactions --lib brute_force::"
    cases = "100000" if context.is_long else "20000"
    yield passes(context, "transactions against brute force", brute_force, TRANSACTIONS_CASES=cases, **env)


def permissions(context: Context) -> Iterator[Check]:
    """raft-node allows and denies the same requests as a recent etcd"""
    etcd = str(installs.recent_etcd(context))
    yield from single_tests(context, Group.NEEDS_RECENT_ETCD, max_attempts=1, RECENT_ETCD=etcd, **random_cases())


def programs(context: Context) -> Iterator[Check]:
    """node programs in virtual time, with all seeds of the course; the file system of faulty disks"""
    yield from single_tests(context, Group.DETERMINISTIC_RUNS)


def timing(context: Context) -> Iterator[Check]:
    """all real runs and benchmarks, including those beyond CI's budget"""
    # The guide to testing an application uses this driver. Debian's package would only serve Debian's own Python.
    python = installs.pypi(context, "psycopg psycopg-binary")
    yield from single_tests(context, Group.REAL_RUNS, DEFAULT_ATTEMPTS, PATH=path_with(python))


def searches(context: Context) -> Iterator[Check]:
    """real runs that need luck to find a bug, and tests that need an idle machine"""
    yield from single_tests(context, Group.NEEDS_IDLE_MACHINE, DEFAULT_ATTEMPTS)


def stress(context: Context) -> Iterator[Check]:
    """the library's stress runner finds known races and passes correct types, alone on the machine"""
    command = "cargo test --locked --manifest-path checker/stress-trials/Cargo.toml -- --test-threads=1 --show-output"
    yield passes(context, "checker/stress-trials", command)


def orders_packages(context: Context) -> str:
    # Naming the packages instead of the file gives changed requirements a new environment.
    return " ".join((context.root / "docs/examples/orders/requirements.txt").read_text().split())


def orders(context: Context) -> Iterator[Check]:
    """verdicts, rechecks and known findings on the `orders` example"""
    python = installs.pypi(context, orders_packages(context))
    yield from single_tests(context, Group.NEEDS_ORDERS_PACKAGES, DEFAULT_ATTEMPTS, PATH=path_with(python))


def containers(context: Context) -> Iterator[Check]:
    """stacks behave as they do under Compose; well-known databases and the `orders` example in containers"""
    compose = installs.conda_forge(context, "docker-compose=5.5.1")
    python = installs.pypi(context, orders_packages(context))
    yield from single_tests(context, Group.NEEDS_RECENT_COMPOSE, DEFAULT_ATTEMPTS, PATH=path_with(python, compose))


def suites(context: Context) -> Iterator[Check]:
    """the simulator searches for the known bugs without a stored seed, and sweeps the correct code"""
    harness = quote(optimized_harness(context))
    commands = [f"suite {suite}" for suite in ["bugs-kv", "bugs-event-store", "bugs-cache"]]
    sweeps = [
        # A demonstration of the README has the first 1,000 seeds.
        ("--nemesis all --nodes 5", "1000..2000", "1000..5000"),
        ("--system event-store --workload queue --nemesis all", "0..1000", "0..5000"),
        ("--system cache --set placement=ring --nodes 5 --nemesis partition,kill,membership", "0..500", "0..2000"),
        ("--system cache --set unsharded=true --nemesis partition,kill,pause,membership", "0..500", "0..2000"),
    ]
    commands += [f"sim {flags} --seeds {long if context.is_long else short}" for flags, short, long in sweeps]
    for command in commands:
        yield succeeds(context, f"harness {command}", f"{harness} {command} --out {quote(context.out / 'suites')}")


def valid_runs(context: Context, label: str, flags: str) -> Iterator[Check]:
    """Yields real runs with random seeds, which must be valid."""
    path = path_with(optimized_harness(context).parent)
    for number in range(8 if context.is_long else 1):
        command = f"harness run {flags} --rate 500 --out seeds/{label}-{number}"
        yield Demonstration(command, valid=True).check(context.shell, context.out, path)


def seeds(context: Context) -> Iterator[Check]:
    """real runs of our three systems with random seeds"""
    workloads = ["register", "cas-register", "set", "counter"]
    plans = [("raft", workload, nodes) for workload in [*workloads, "unique-ids", "bank"] for nodes in [3, 5]]
    plans += [("event-store", workload, nodes) for workload in ["events", "queue"] for nodes in [3, 5]]
    plans += [("cache", workload, 3) for workload in workloads]
    for system, workload, nodes in plans:
        flags = f"--system {system} --workload {workload} --nodes {nodes} --nemesis partition,kill --time-limit 60"
        yield from valid_runs(context, f"{system}-{workload}-{nodes}", flags)


def ring(context: Context) -> Iterator[Check]:
    """a real run of the cache with consistent hashing and membership changes, alone on the machine"""
    flags = "--system cache --set placement=ring --nodes 5 --nemesis partition,kill,membership --time-limit 90"
    yield from valid_runs(context, "cache-ring", flags)


def unsharded(context: Context) -> Iterator[Check]:
    """real runs of the unsharded cache, which loses writes only in async mode"""
    system = "--system cache --set unsharded=true"
    for workload in ["set", "register", "list-append"]:
        flags = f"{system} --workload {workload} --nemesis partition,kill,pause --time-limit 60"
        yield from valid_runs(context, f"unsharded-{workload}", flags)
    yield from valid_runs(context, "unsharded-membership", f"{system} --nemesis membership --time-limit 60")
    loses_writes = Demonstration(
        f"harness run {system} --set replication=async --workload set --nemesis partition --out seeds/unsharded-async",
        finds=["history: lost write"],
        also=["history: stale read", "history: missed write", "history: set"],
    )
    yield loses_writes.check(context.shell, context.out, path_with(optimized_harness(context).parent))


def soak(context: Context) -> Iterator[Check]:
    """two runs of 4 minutes (20 with --long) at full speed, in which the harness has 1 GB of memory"""
    harness = quote(optimized_harness(context))
    seconds = 1200 if context.is_long else 240

    def attempt(name: str, flags: str) -> Result:
        out = context.out / f"soak-{name}"
        result = judge_command(context.shell.run(f".ci/soak --out {quote(out)} {flags}"))
        # The history is large, so only a failed run is kept.
        if result.status is Status.PASSED:
            shutil.rmtree(out)
        return result

    with_faults = f"--no-violation {harness} {seconds} -- --nemesis partition,kill"
    yield Check("a long run with faults is valid", lambda: attempt("valid", with_faults))
    yield Check("a lost write is found at the end of a long run", lambda: attempt("invalid", f"{harness} {seconds}"))


def listed_demonstrations(context: Context, *, in_idea_table: bool) -> list[Demonstration]:
    """Returns the demonstrations that are in the README's table of ideas, or those that aren't."""
    table = {step.text for step in ideas.parse((context.root / "README.md").read_text())}
    listed = demonstrations.parse((context.root / ".ci/demonstrations.toml").read_text())
    return [demonstration for demonstration in listed if (demonstration.command in table) == in_idea_table]


def tour(context: Context) -> Iterator[Check]:
    """every command in the README's table of ideas"""
    rust_tests.build(context)
    path = path_with(context.target / "debug")
    directory = context.out / "tour"
    for inputs in ["systems/raft/tests/scripts", "systems/event-store/examples"]:
        shutil.copytree(context.root / inputs, directory / inputs)
    shutil.copy(context.root / "README.md", directory)

    command = "unshare --map-root-user --net python3 -B -m nightly_ci.walkthrough"
    env = {"PATH": path, "PYTHONPATH": str(context.root / ".ci")}
    yield Check("each step shows its idea", lambda: judge_command(context.shell.run(command, directory, env)))
    for demonstration in listed_demonstrations(context, in_idea_table=True):
        yield demonstration.check(context.shell, directory, path)


def readme(context: Context) -> Iterator[Check]:
    """the demonstrations of the README and of docs/findings.md, except those in `tour`"""
    listed = listed_demonstrations(context, in_idea_table=False)
    directory = context.out / "readme"
    shutil.copytree(context.root / "docs/examples", directory / "docs/examples")
    shutil.copy(context.root / "histories/corpus/bad/stale-read.jsonl", directory / "history.jsonl")

    for name, package in DEMONSTRATION_RELEASES.items():
        (directory / name).symlink_to(installs.conda_forge(context, package).parent)
    path = install_catalog(context, directory)
    for demonstration in listed:
        yield demonstration.check(context.shell, directory, path)


def install_catalog(context: Context, directory: Path) -> str:
    """Installs the software of all catalog entries, and returns a value for PATH that has it and the harness."""
    installs.debian(context, "zookeeper rabbitmq-server nats-server")
    python = installs.pypi(context, f"{DEMONSTRATION_PACKAGES} {orders_packages(context)}")
    # Only these programs get on PATH, because the other programs of their packages would hide Debian's.
    links = directory / "bin"
    links.mkdir(parents=True)
    for program, package in DEMONSTRATION_PROGRAMS.items():
        (links / program).symlink_to(installs.conda_forge(context, package) / program)
    return path_with(optimized_harness(context).parent, python, links)


def catalog(context: Context) -> Iterator[Check]:
    """each maintenance command and `vary` setting of the catalog has its effect on the real software"""
    directory = context.out / "catalog"
    path = install_catalog(context, directory)
    for effects in catalog_effects.load(context.root):
        yield effects.check(context.shell, directory, path)


def historical(context: Context) -> Iterator[Check]:
    """searches without hints find the bugs of old database releases, and don't report them in fixed releases"""
    harness = optimized_harness(context)
    for system in bugs.load(context.root).values():
        for release in [system.affected, system.fixed]:
            yield Benchmark(context, harness, system, release).check()


def interop(context: Context) -> Iterator[Check]:
    """third-party clients against our servers; the examples for Slurm and Kubernetes; ext4 and XFS (as root)"""
    installs.debian(context, "e2fsprogs xfsprogs binutils libnss-myhostname")
    installs.debian(context, "protobuf-compiler libprotobuf-dev slurmctld slurmd slurm-client munge ruby-sidekiq")
    # Upstream's Node.js contains npm, and conflicts with Debian's npm package.
    if not shutil.which("npm"):
        installs.debian(context, "nodejs npm")
    yield from single_tests(context, Group.NEEDS_ROOT)

    binaries = ["harness", "raft-node", "cache-server", "event-store"]
    env = {name.upper().replace("-", "_"): str(context.target / "debug" / name) for name in binaries}
    command = "cargo test --locked --no-fail-fast --manifest-path harness/interop/Cargo.toml -- --show-output"
    yield passes(context, "harness/interop", command, **env)


def tls(context: Context) -> Iterator[Check]:
    """kube-apiserver and KurrentDB's client for Python on clusters with TLS"""
    kubernetes = installs.conda_forge(context, "kubernetes-server=1.34")
    python = quote(installs.pypi(context, "kurrentdbclient==1.3.5") / "python")
    rust_tests.build(context)
    env = {
        "SERVERS": str(context.target / "debug"),
        "PYTHONPATH": str(context.root / "harness/cli/tests/cli/tls"),
        "PATH": f"{os.environ['PATH']}{os.pathsep}{kubernetes}",
    }
    yield passes(context, "kube-apiserver", "unshare --map-root-user --net python3 -B -m unittest kubernetes", **env)
    yield passes(context, "kurrentdbclient", f"{python} -B -m unittest kurrentdb", **env)


def packages(context: Context) -> Iterator[Check]:
    """the wheel and the tarball, installed as a user without Rust does"""
    installs.debian(context, "binutils libnss-myhostname")
    directory = quote(context.out / "packages")
    context.shell.require(f".ci/package --out {directory}")
    yield succeeds(context, ".ci/try-packages", f".ci/try-packages {directory}")


def reports(context: Context) -> Iterator[Check]:
    """HTML reports in Chromium: links, hover details, dark mode, narrow windows and hostile strings"""
    if not shutil.which("chromium"):
        installs.debian(context, "chromium")
    python = quote(installs.pypi(context, "playwright==1.66.1") / "python")
    rust_tests.build(context)
    yield succeeds(context, ".ci/try-reports", f"{python} .ci/try-reports {quote(context.target / 'debug/harness')}")


def book(context: Context) -> Iterator[Check]:
    """the manual as a book, and the links in it"""
    mdbook = quote(installs.conda_forge(context, "mdbook=0.5") / "mdbook")
    site = quote(context.out / "book")
    context.shell.require(f"{mdbook} build docs --dest-dir {site}")
    yield succeeds(context, "links", f"python3 docs/book/check_links.py {site}")


# A fix needs a new commit and a new pass, so the quick parts and those that fail most often come first.
PARTS = [
    Part(book),
    Part(permissions),
    Part(tls),
    Part(tour),
    Part(reports),
    # Real runs mostly wait, so more of them run concurrently than a small machine has cores.
    Part(timing, threads=3),
    Part(searches),
    Part(stress),
    Part(orders, threads=2),
    Part(containers),
    Part(features),
    Part(interop),
    Part(instructions),
    Part(readme),
    Part(catalog),
    Part(properties),
    Part(programs, threads=2),
    Part(suites),
    Part(seeds, threads=3),
    Part(ring),
    Part(unsharded, threads=2),
    Part(soak),
    Part(historical),
    Part(builds),
    Part(packages),
]
