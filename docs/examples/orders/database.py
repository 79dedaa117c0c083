"""The pool of PostgreSQL connections."""

import os

from psycopg_pool import ConnectionPool

pool = ConnectionPool(
    os.environ["DATABASE_URL"],
    open=True,
    min_size=1,
    max_size=4,
    timeout=2,
    # By default, the pool backs off for minutes, and would stay empty long after an outage has ended.
    reconnect_timeout=2,
    kwargs={
        "autocommit": True,
        # Without these limits, a query on a dead connection can block for hours.
        "connect_timeout": 2,
        "keepalives_idle": 1,
        "keepalives_interval": 1,
        "tcp_user_timeout": 3000,
    },
)
