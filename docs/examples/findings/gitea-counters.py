#!/usr/bin/env python3
"""Shows without the harness that concurrent requests leave Gitea's counters wrong on PostgreSQL.

Each round posts one comment per client to a new issue, and adds a new label to one issue per client. When all requests
have succeeded, it compares both counters with the rows that they count.

Usage:     pg_virtualenv -t gitea-counters.py [CLIENTS]    (default: 4; try 1 to see correct counters)
Needs:     gitea and psql on PATH. Gitea doesn't run as root.
Exit code: 0 all counters are correct, 1 some are wrong, 255 anything else.
"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

ROUNDS = 20
DATABASE = f"gitea_counters_{os.getpid()}"
CONFIG = """
WORK_PATH = {directory}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
DISABLE_SSH = true
[database]
DB_TYPE = postgres
HOST = {PGHOST}:{PGPORT}
NAME = {database}
USER = {PGUSER}
PASSWD = {PGPASSWORD}
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Error
"""
WRONG_COMMENT_COUNTS = """
    SELECT format('issue %s has %s comments, but num_comments is %s', index, actual, num_comments)
    FROM issue, LATERAL (SELECT count(*) AS actual FROM comment WHERE issue_id = issue.id AND type = 0) AS counted
    WHERE actual <> num_comments"""
WRONG_LABEL_COUNTS = """
    SELECT format('label %s has %s issues, but num_issues is %s', id, actual, num_issues)
    FROM label, LATERAL (SELECT count(*) AS actual FROM issue_label WHERE label_id = label.id) AS counted
    WHERE actual <> num_issues"""


def output_of(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def sql(query: str, database: str = DATABASE) -> list[str]:
    return output_of("psql", "--no-psqlrc", "--tuples-only", "--no-align", "-d", database, "-c", query).splitlines()


def wait_until_listening(port: int, server: subprocess.Popen[bytes]) -> None:
    while server.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.2)
    raise RuntimeError("Gitea exited during startup")


def send_requests(port: int, token: str, clients: int) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    headers = {"Authorization": f"token {token}", "Content-Type": "application/json"}

    def post(path: str, **body: Any) -> Any:
        request = urllib.request.Request(f"http://127.0.0.1:{port}/api/v1/{path}", json.dumps(body).encode(), headers)
        with opener.open(request, timeout=30) as response:
            return json.load(response)

    post("user/repos", name="shop")
    repo = "repos/tester/shop"
    with ThreadPoolExecutor(clients) as pool:
        for number in range(ROUNDS):
            issues = [post(f"{repo}/issues", title="tea")["number"] for _ in range(clients)]
            label = post(f"{repo}/labels", name=f"round {number}", color="#008000")["id"]

            comments = [pool.submit(post, f"{repo}/issues/{issues[0]}/comments", body="milk") for _ in issues]
            labels = [pool.submit(post, f"{repo}/issues/{issue}/labels", labels=[label]) for issue in issues]
            for pending in comments + labels:
                pending.result()


def counters_are_correct(directory: str, clients: int) -> bool:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    config = Path(directory, "app.ini")
    config.write_text(CONFIG.format(directory=directory, port=port, database=DATABASE, **os.environ))

    # pg_virtualenv sets this variable, and Gitea's PostgreSQL driver rejects it.
    os.environ.pop("PGSYSCONFDIR", None)
    gitea = ["gitea", "--config", str(config)]
    output_of(*gitea, "migrate")
    user = ["--username=tester", "--email=tester@example.com", "--random-password", "--must-change-password=false"]
    output_of(*gitea, "admin", "user", "create", *user)
    token = output_of(*gitea, "admin", "user", "generate-access-token", "--username=tester", "--raw").split()[-1]

    with subprocess.Popen([*gitea, "web"], stdout=subprocess.DEVNULL) as server:
        try:
            wait_until_listening(port, server)
            send_requests(port, token, clients)
        finally:
            server.kill()

    correct = True
    for name, query in [("comment", WRONG_COMMENT_COUNTS), ("label", WRONG_LABEL_COUNTS)]:
        wrong = sql(query)
        print(f"{len(wrong)} of {ROUNDS} {name} counters are wrong", *wrong[:1], sep="; for example, ")
        correct &= not wrong
    return correct


def main() -> int:
    clients = int(sys.argv[1]) if sys.argv[1:] else 4
    sql(f"CREATE DATABASE {DATABASE}", "postgres")
    try:
        with tempfile.TemporaryDirectory() as directory:
            return 0 if counters_are_correct(directory, clients) else 1
    finally:
        sql(f"DROP DATABASE {DATABASE} WITH (FORCE)", "postgres")


try:
    sys.exit(main())
except Exception:  # noqa: BLE001 - an uncaught exception would exit with 1, which means a finding.
    traceback.print_exc()
    sys.exit(255)
