# `shop` looks like a replica, but PostgreSQL ignores `primary_conninfo` unless the server is a standby.
services:
  billing:
    extends: { file: compose.yaml, service: billing }
  shop:
    extends: { file: compose.yaml, service: shop }
    command: postgres -c primary_conninfo=host=billing
