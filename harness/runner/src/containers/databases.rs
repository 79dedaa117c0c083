//! The well-known databases: their images, programs, ports and data directories.

/// A database for which the harness has a built-in client. Fields that hold several names separate them with
/// spaces.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) name: &'static str,
    pub(crate) protocol: &'static str,
    pub(crate) default_port: u16,
    /// The database's image names, without registry, namespace or tag.
    pub(crate) images: &'static str,
    /// The programs or subcommands that run the server.
    pub(crate) servers: &'static str,
    /// The programs or subcommands that set a cluster up.
    pub(crate) tools: &'static str,
    /// Words in a service's configuration that indicate clustering. If none appears, several servers may be
    /// unrelated.
    pub(crate) cluster_words: &'static str,
    /// The flags, variables and configuration lines that set the client port.
    pub(crate) port_settings: &'static str,
    /// The programs that store the database's data, including back ends such as `tikv-server`.
    pub(super) data_programs: &'static str,
    /// The settings that move the data directory.
    pub(super) data_settings: &'static str,
    /// The settings that give the write-ahead log a directory of its own.
    pub(super) log_settings: &'static str,
    pub(super) data_defaults: &'static str,
    /// True if the database initializes its data directory only if it is empty.
    pub(super) needs_empty_data_directory: bool,
    /// True if `servers` and `tools` are common words such as `start`, which alone don't identify the
    /// database.
    pub(crate) has_generic_commands: bool,
    /// True if a cluster has a single primary, whose replicas may serve stale reads.
    pub(crate) has_one_primary: bool,
    /// The way in which the database's images set up the administrator's login.
    pub(crate) login: Option<LoginScheme>,
}

/// The way in which an image sets up the administrator's login.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoginScheme {
    /// The user, password and database are in variables such as `POSTGRES_USER`.
    PostgresVariables,
    /// The password and database are in variables such as `MYSQL_ROOT_PASSWORD`.
    MySqlVariables,
    /// The user is `root`, and has no password.
    Root { database: &'static str },
    /// There is only a password, which `requirepass` sets.
    RequirePass,
}

pub(crate) static DATABASES: [Database; 7] = [
    Database {
        name: "etcd",
        protocol: "etcd",
        default_port: 2379,
        images: "etcd",
        servers: "etcd",
        tools: "etcdctl",
        cluster_words: "initial-cluster initial_cluster discovery",
        port_settings: "listen-client-urls ETCD_LISTEN_CLIENT_URLS",
        data_programs: "etcd",
        data_settings: "--data-dir -data-dir data-dir ETCD_DATA_DIR",
        log_settings: "--wal-dir -wal-dir wal-dir ETCD_WAL_DIR",
        data_defaults: "*.etcd /bitnami/etcd/data",
        needs_empty_data_directory: false,
        has_generic_commands: false,
        has_one_primary: false,
        login: None,
    },
    Database {
        name: "redis",
        protocol: "redis",
        default_port: 6379,
        images: "redis redis-cluster redis-sentinel redis-stack-server valkey valkey-cluster valkey-sentinel",
        servers: "redis-server redis-sentinel valkey-server valkey-sentinel",
        tools: "redis-cli valkey-cli",
        cluster_words: "replicaof slaveof cluster-enabled redis_nodes valkey_nodes replication_mode",
        port_settings: "port REDIS_PORT_NUMBER VALKEY_PORT_NUMBER",
        data_programs: "redis-server valkey-server",
        data_settings: "--dir dir REDIS_DATA_DIR VALKEY_DATA_DIR",
        log_settings: "",
        data_defaults: ". /data /bitnami/redis/data /bitnami/valkey/data",
        needs_empty_data_directory: false,
        has_generic_commands: false,
        has_one_primary: false,
        login: Some(LoginScheme::RequirePass),
    },
    Database {
        name: "postgres",
        protocol: "postgres",
        default_port: 5432,
        images: "postgres postgresql postgresql-repmgr pgvector postgis timescaledb",
        servers: "postgres",
        tools: "psql",
        cluster_words: "pg_basebackup primary_conninfo replication_mode repmgr_partner_nodes",
        port_settings: "port p PGPORT POSTGRESQL_PORT_NUMBER",
        data_programs: "postgres",
        data_settings: "-D --data-directory data_directory PGDATA POSTGRESQL_DATA_DIR",
        log_settings: "POSTGRES_INITDB_WALDIR POSTGRESQL_INITDB_WAL_DIR",
        data_defaults: "/var/lib/postgresql/data /bitnami/postgresql/data",
        needs_empty_data_directory: true,
        has_generic_commands: false,
        has_one_primary: true,
        login: Some(LoginScheme::PostgresVariables),
    },
    Database {
        name: "mysql",
        protocol: "mysql",
        default_port: 3306,
        images: "mariadb mariadb-galera mysql mysql-server percona-server percona-xtradb-cluster",
        servers: "mariadbd mysqld",
        tools: "mariadb mysql",
        cluster_words: "gcomm:// cluster_join group-replication group_replication replication_mode master_host",
        port_settings: "port MYSQL_TCP_PORT MARIADB_PORT_NUMBER MYSQL_PORT_NUMBER",
        data_programs: "mariadbd mysqld mysqld_safe",
        data_settings: "--datadir datadir MARIADB_DATA_DIR MYSQL_DATA_DIR",
        log_settings: "--innodb-log-group-home-dir innodb_log_group_home_dir",
        data_defaults: "/var/lib/mysql /bitnami/mariadb/data /bitnami/mysql/data",
        needs_empty_data_directory: true,
        has_generic_commands: false,
        has_one_primary: false,
        login: Some(LoginScheme::MySqlVariables),
    },
    Database {
        name: "cockroach",
        protocol: "postgres",
        default_port: 26257,
        images: "cockroach",
        servers: "start start-single-node",
        tools: "init sql",
        cluster_words: "--join",
        port_settings: "sql-addr listen-addr port",
        data_programs: "cockroach cockroach.sh",
        data_settings: "--store -s path",
        log_settings: "",
        data_defaults: "cockroach-data /cockroach/cockroach-data",
        needs_empty_data_directory: false,
        has_generic_commands: true,
        has_one_primary: false,
        login: Some(LoginScheme::Root { database: "defaultdb" }),
    },
    Database {
        name: "tidb",
        protocol: "mysql",
        default_port: 4000,
        images: "tidb",
        servers: "tidb-server",
        tools: "",
        cluster_words: "tikv",
        port_settings: "P",
        data_programs: "pd-server tidb-server tikv-server",
        data_settings: "--data-dir data-dir --path",
        log_settings: "wal-dir",
        data_defaults: "/tmp/tidb",
        needs_empty_data_directory: false,
        has_generic_commands: false,
        has_one_primary: false,
        login: Some(LoginScheme::Root { database: "test" }),
    },
    Database {
        name: "kurrentdb",
        protocol: "kurrent",
        default_port: 2113,
        images: "eventstore kurrentdb",
        servers: "kurrentd eventstored",
        tools: "",
        cluster_words: "cluster_size cluster-size",
        port_settings: "node-port KURRENTDB_NODE_PORT EVENTSTORE_NODE_PORT EVENTSTORE_HTTP_PORT",
        data_programs: "eventstored kurrentd",
        data_settings: "--db Db EVENTSTORE_DB KURRENTDB_DB",
        log_settings: "--index Index EVENTSTORE_INDEX KURRENTDB_INDEX",
        data_defaults: "/var/lib/eventstore /var/lib/kurrentdb",
        needs_empty_data_directory: false,
        has_generic_commands: false,
        has_one_primary: false,
        login: None,
    },
];

pub(crate) fn lists(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

pub(crate) fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
