//! The examples from the manual that `harness init` can copy, in addition to the catalog systems.
//!
//! To add one, write its files in `docs/examples` and an entry here.

use runner::systems::catalog::PYTHON_PACKAGE;

/// An example's files and the commands that run it.
pub(super) struct Example {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// Each file's relative path and contents. A file that starts with `#!` is made executable.
    pub(super) files: &'static [(&'static str, &'static str)],
    /// Shell commands to run in the new directory. `{harness}` is a placeholder for this program.
    pub(super) commands: &'static [&'static str],
}

/// Embeds files from a repository directory, keeping their relative paths.
macro_rules! files {
    ($directory:literal: $($file:literal),+ $(,)?) => {
        &[$(($file, include_str!(concat!("../../../../", $directory, "/", $file)))),+]
    };
}

pub(super) static EXAMPLES: &[Example] = &[
    Example {
        name: "course",
        about: "the starter code for the course, from echo to Raft, with solutions",
        files: files!("docs/examples/course":
            "node.py", "raft.py", "echo.py", "gossip.py", "counter.py", "copies.py", "election.py",
            "log.py", "commit.py", "reads.py", "solutions/node.py", "solutions/raft.py",
            "solutions/echo.py", "solutions/gossip.py", "solutions/counter.py", "solutions/copies.py",
            "solutions/election.py", "solutions/log.py", "solutions/commit.py", "solutions/reads.py",
            "solutions/echo_mistake.py", "solutions/gossip_mistake.py", "solutions/counter_mistake.py",
            "solutions/copies_mistake.py", "solutions/election_mistake.py", "solutions/log_mistake.py",
            "solutions/commit_mistake.py", "solutions/reads_mistake.py"),
        commands: &["{harness} course echo    # after you have filled in echo.py"],
    },
    Example {
        name: "system-files",
        about: "system files for a primary with a replica, for etcd and for MariaDB; a client in bash",
        files: files!("docs/examples/own-system":
            "replicated.toml", "etcd.toml", "mariadb.toml", "server.py", "client.py", "client.sh"),
        commands: &["{harness} run --system replicated.toml --nemesis partition --time-limit 10"],
    },
    Example {
        name: "running-redis",
        about: "an external cluster with a custom fault, and three hosts to try it on",
        files: files!("docs/examples/running-redis": "system.toml", "cluster.sh"),
        commands: &["sh cluster.sh {harness} run --system ./system.toml --nemesis isolate --fail-fast"],
    },
    Example {
        name: "services",
        about: "Django with its login, simplejwt, Kinto, and the workers of a job queue",
        files: files!("docs/examples/services":
            "django.toml", "simplejwt.toml", "shop.py", "kinto.toml", "kinto.ini", "once.py", "jobs.toml", "jobs.py"),
        commands: &[
            "{harness} run --system django.toml --time-limit 10",
            "{harness} run --system jobs.toml --nemesis kill:worker --interval 2 --time-limit 15",
        ],
    },
    Example {
        name: "orders",
        about: "an API, PostgreSQL, a Celery worker and a payment provider, with four mistakes to switch on",
        files: files!("docs/examples/orders":
            "system.toml", "requirements.txt", "mistakes.py", "api.py", "outbox.py", "worker.py", "jobs.py",
            "database.py", "schema.sql", "provider.py", "schedules/no-idempotency-key.toml",
            "schedules/no-outbox.toml", "schedules/done-before-work.toml", "compose.yaml", "Dockerfile",
            ".dockerignore", "containers.toml"),
        commands: &[
            "python3 -m venv .venv && . .venv/bin/activate && pip install -r requirements.txt",
            "{harness} search --system system.toml --fail-fast",
            "{harness} search --system containers.toml --fail-fast    # or only this, with Docker Compose",
        ],
    },
    Example {
        name: "schedules",
        about: "fault schedules",
        files: files!("docs/examples":
            "schedule.toml", "bad-packets.toml", "blackout.toml", "kill-all.toml", "mixed-faults.toml",
            "power-at-sync.toml", "sleeper.toml"),
        commands: &["{harness} run --schedule schedule.toml --time-limit 20"],
    },
    Example {
        name: "power-failure",
        about: "programs for `harness crash`: saving a file, SQLite and Redis",
        files: files!("docs/examples/power-failure": "save.py", "check.py", "sqlite.sh", "redis.sh"),
        commands: &["{harness} crash --check './check.py {data} {output}' -- ./save.py {data} no-sync"],
    },
    Example {
        name: "record",
        about: "a program that records the history of its own clients",
        files: files!("docs/examples": "record.py"),
        commands: &["./record.py > history.jsonl", "{harness} check history.jsonl"],
    },
    Example {
        name: "histories",
        about: "the short histories that the manual uses",
        files: files!("histories/corpus":
            "bad/stale-read.jsonl", "bad/cas-both-won.jsonl", "good/two-keys.jsonl",
            "good/cas-unanswered-chain.jsonl", "foreign/nil-after-write.edn", "foreign/timed-out-write.log",
            "transactions/write-skew.jsonl"),
        commands: &["{harness} check bad/stale-read.jsonl"],
    },
    Example {
        name: "map-model",
        about: "a model in Python, and a history that violates it",
        files: files!("docs/examples": "map-model.py", "map-history.jsonl"),
        commands: &["{harness} check map-history.jsonl --model-program ./map-model.py"],
    },
    Example {
        name: "python-package",
        about: "the Python package `distributed_harness`, if this program was not installed by pip",
        files: PYTHON_PACKAGE,
        commands: &["export PYTHONPATH=\"$PWD\"", "python3 -m pydoc distributed_harness"],
    },
    Example {
        name: "postgres-write-skew",
        about: "write skew in PostgreSQL at SERIALIZABLE, with psql alone",
        files: files!("docs/examples": "postgres-write-skew.sh"),
        commands: &["pg_virtualenv -t ./postgres-write-skew.sh"],
    },
    Example {
        name: "duckdb",
        about: "a torn checkpoint that corrupts a DuckDB database",
        files: files!("docs/examples/duckdb": "rows.py", "torn-checkpoint.py"),
        commands: &["./torn-checkpoint.py    # after `pip install duckdb`"],
    },
    Example {
        name: "findings",
        about: "scripts that reproduce findings in Valkey, NATS, Celery and other software",
        files: files!("docs/examples/findings":
            "power-cut.sh", "valkey-node-id.sh", "tantivy-commit.py", "rocksdict-open.py",
            "gitea-counters.py", "nats-failover.py", "lost-fetch.py", "etcd-snapshot.toml",
            "collection-races.rs"),
        commands: &["./power-cut.sh ext4 ./tantivy-commit.py    # as root, after `pip install tantivy`"],
    },
    Example {
        name: "systemd",
        about: "a systemd unit for each of the three servers",
        files: files!("docs/examples/systemd": "cache-server.service", "event-store.service", "raft-node.service"),
        commands: &["systemd-analyze verify ./raft-node.service    # after you have installed raft-node"],
    },
    Example {
        name: "slurm",
        about: "a search on many machines, as a Slurm job array",
        files: files!("docs/examples": "slurm.sh"),
        commands: &["sbatch slurm.sh"],
    },
    Example {
        name: "kubernetes",
        about: "a search on many machines, as a Kubernetes job",
        files: files!("docs/examples": "kubernetes.yaml", "Dockerfile"),
        commands: &[
            "docker build --file Dockerfile --tag YOUR-IMAGE UNPACKED-TARBALL-DIRECTORY",
            "kubectl apply -f kubernetes.yaml    # after you have filled in the image and the volume claim",
        ],
    },
    Example {
        name: "github-actions",
        about: "a workflow that tests a database for each pull request",
        files: files!("docs/examples": "workflow.yml"),
        commands: &["cp workflow.yml YOUR-REPOSITORY/.github/workflows/    # after you have filled in WHEEL"],
    },
    Example {
        name: "compose",
        about: "the booking service and PostgreSQL, in a Docker Compose file",
        files: &[
            ("compose.yaml", include_str!("../../../../docs/examples/booking/compose.yaml")),
            ("Dockerfile", include_str!("../../../../docs/examples/booking/Dockerfile")),
            ("system.toml", include_str!("../../../../docs/examples/booking/containers.toml")),
            ("service.py", include_str!("../../../../docs/examples/booking/service.py")),
        ],
        commands: &["{harness} run --system system.toml --nemesis partition,kill"],
    },
];
