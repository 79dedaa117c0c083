"""Workers of the job queue procrastinate, which pay invoices. A job whose worker was killed runs again."""

import asyncio
import os
import sys

import procrastinate
import psycopg

DATABASE = f"postgresql://postgres@{os.environ['HARNESS_DB_ADDRESS']}/postgres"
# After so many seconds without a heartbeat, a worker counts as dead.
STALLED = 3

app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=DATABASE))


async def pay(invoice: int) -> None:
    async with await psycopg.AsyncConnection.connect(DATABASE, autocommit=True) as connection:
        await connection.execute("INSERT INTO payments VALUES (%s) ON CONFLICT DO NOTHING", [invoice])
    # Sending the receipt takes a moment.
    await asyncio.sleep(0.3)


async def retry_stalled(timestamp: int) -> None:
    for job in await app.job_manager.get_stalled_jobs(seconds_since_heartbeat=STALLED):
        await app.job_manager.retry_job(job)


def set_up() -> None:
    # The defect: without a key, a job that runs again pays again.
    key = "PRIMARY KEY" if os.environ["HARNESS_DEFECT"] == "none" else ""
    with psycopg.connect(DATABASE) as connection:
        connection.execute(f"CREATE TABLE invoices (invoice bigint); CREATE TABLE payments (invoice bigint {key})")
    with app.open():
        app.schema_manager.apply_schema()


app.task(name="pay", retry=True)(pay)
app.periodic(cron="* * * * * */2")(app.task(name="retry_stalled")(retry_stalled))

if sys.argv[1] == "setup":
    set_up()
else:
    app.run_worker(concurrency=4, update_heartbeat_interval=1, stalled_worker_timeout=STALLED)
