scope: harness
name: {node}
restapi:
  listen: {host}:8008
  connect_address: {host}:8008
etcd3:
  hosts: {etcd.addresses}
watchdog:
  mode: "off"

bootstrap:
  dcs:
    # The shortest timeouts that Patroni accepts, so that a run is short. Its defaults are 30, 10 and 10.
    ttl: 20
    loop_wait: 2
    retry_timeout: 4
    synchronous_mode: {sync}
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_log_hints: "on"
        wal_keep_size: 256MB
        wal_retrieve_retry_interval: 500
        deadlock_timeout: 20ms
        shared_buffers: {shared-buffers}
  initdb:
    - encoding: UTF8
    - locale: C

postgresql:
  listen: {address}
  connect_address: {address}
  pgpass: /tmp/pgpass
  basebackup:
    - checkpoint: fast
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
  parameters:
    unix_socket_directories: /tmp
  pg_hba:
    - local all all trust
    - host all all samenet trust
    - host replication all samenet trust
