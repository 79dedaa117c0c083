"""A booking service on PostgreSQL.

    service.py ADDRESS DATABASES BUG    serves HTTP
    service.py setup DATABASES BUG      creates the tables

BUG switches one of three common mistakes on, or is `none`. Each stands beside its repair.
"""

import json
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import psycopg

# A status, and the body as JSON.
Response = tuple[int, Any]

ADDRESS, DATABASES, BUG = sys.argv[1:]
# How long a request waits for the database, in seconds.
TIMEOUT = 0.3
PAYMENT_ATTEMPTS = 2

workers = ThreadPoolExecutor(max_workers=16)
worker = threading.local()


def execute(sql: str, *values: Any) -> Any:
    """Runs a statement as a transaction of its own, on the connection of this worker."""
    if not hasattr(worker, "connection") or worker.connection.closed:
        url = f"postgresql://postgres@{DATABASES}/postgres?target_session_attrs=read-write"
        worker.connection = psycopg.connect(url, autocommit=True, connect_timeout=2, tcp_user_timeout=10_000)
    return worker.connection.execute(sql, values)


def attempt(work: Callable[[], Response]) -> Response | None:
    """None if the database did not answer in time. Work that has begun goes on, so it may still be committed."""
    future = workers.submit(work)
    wait([future], TIMEOUT)
    if future.cancel() or not future.done() or isinstance(future.exception(), psycopg.OperationalError):
        return None
    return future.result()


def set_up() -> None:
    execute("CREATE TABLE bookings (booking bigint PRIMARY KEY, seat int NOT NULL)")
    execute("CREATE TABLE charges (payment bigint NOT NULL, idempotency_key bigint UNIQUE)")
    # Two requests can both find a seat free. Only the database can refuse the second one.
    if BUG != "race":
        execute("CREATE UNIQUE INDEX ON bookings (seat)")


def book(booking: int, seat: int) -> Response | None:
    confirmed, taken = (201, {"booking": booking}), (409, "the seat is taken")

    def work() -> Response:
        if execute("SELECT FROM bookings WHERE seat = %s", seat).rowcount:
            return taken
        time.sleep(0.02)  # stands for asking another service for the price
        inserted = execute("INSERT INTO bookings VALUES (%s, %s) ON CONFLICT DO NOTHING", booking, seat)
        return confirmed if inserted.rowcount else taken

    response = attempt(work)
    # After a timeout, the only true answer is that the outcome is unknown.
    if response is None and BUG == "assumed-commit":
        return confirmed
    return response


def pay(payment: int) -> Response | None:
    # The first attempt may have been committed, too. With a key, the second one then does nothing.
    key = None if BUG == "retry" else payment

    def work() -> Response:
        execute("INSERT INTO charges VALUES (%s, %s) ON CONFLICT DO NOTHING", payment, key)
        return 201, {"payment": payment}

    for _ in range(PAYMENT_ATTEMPTS):
        if response := attempt(work):
            return response
    return None


def cancel(booking: int) -> Response:
    deleted = execute("DELETE FROM bookings WHERE booking = %s", booking)
    return (200, "cancelled") if deleted.rowcount else (404, "no such booking")


def list_bookings() -> Response:
    return 200, [booking for (booking,) in execute("SELECT booking FROM bookings ORDER BY booking")]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        arguments = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond(book(**arguments) if self.path == "/bookings" else pay(**arguments))

    def do_DELETE(self) -> None:
        self.respond(attempt(lambda: cancel(int(self.path.removeprefix("/bookings/")))))

    def do_GET(self) -> None:
        self.respond(attempt(list_bookings))

    def respond(self, response: Response | None) -> None:
        status, content = response or (504, "the database did not answer")
        body = json.dumps(content).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if ADDRESS == "setup":
    set_up()
else:
    host, port = ADDRESS.rsplit(":", 1)
    ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
