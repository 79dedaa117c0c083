//! Guesses the purpose and the ports of one service from its name, image, command and Dockerfile.
//!
//! These guesses only go into a draft that the user reviews, so they can rely on weaker evidence than
//! [`Kind`] does.

use std::path::Path;

use itertools::Itertools as _;

use crate::containers::Service;
use crate::systems::compose::databases::{Inspected, Kind};

pub(super) const HTTP: &str = "http";
/// The protocol for a server that has no built-in client.
pub(super) const COMMAND: &str = "command";

/// The protocol, the default port and the names of common databases and brokers.
const STORES: &[(&str, u16, &str)] = &[
    ("postgres", 5432, "citus patroni pg pgpool postgis postgres postgresql spilo timescaledb"),
    ("postgres", 5433, "yugabyte"),
    ("postgres", 6432, "pgbouncer pgcat"),
    ("postgres", 26257, "cockroach cockroachdb crdb"),
    ("mysql", 3306, "galera mariadb maxscale mysql xtradb"),
    ("mysql", 6033, "proxysql"),
    ("redis", 6379, "dragonfly keydb redis valkey"),
    ("etcd", 2379, "etcd"),
    ("kurrent", 2113, "eventstore kurrentdb"),
    (COMMAND, 1433, "mssql sqlserver"),
    (COMMAND, 1883, "emqx mosquitto mqtt"),
    (COMMAND, 2181, "keeper zookeeper"),
    (COMMAND, 4222, "nats"),
    (COMMAND, 5672, "rabbitmq"),
    (COMMAND, 6650, "pulsar"),
    (COMMAND, 7687, "neo4j"),
    (COMMAND, 9042, "cassandra scylla"),
    (COMMAND, 9092, "kafka redpanda"),
    (COMMAND, 11211, "memcached"),
    (COMMAND, 27017, "mongo mongod mongodb mongos"),
    (HTTP, 5984, "couchdb"),
    (HTTP, 7700, "meilisearch"),
    (HTTP, 8086, "influxdb"),
    (HTTP, 8123, "clickhouse"),
    (HTTP, 8500, "consul"),
    (HTTP, 8983, "solr"),
    (HTTP, 9000, "minio"),
    (HTTP, 9200, "elasticsearch opensearch"),
];
/// Common HTTP ports, the most likely first.
pub(super) const WEB_PORTS: [u16; 8] = [80, 8080, 8000, 3000, 5000, 4000, 8081, 8888];
/// The ports of SSH, mail, DNS and debuggers.
const IGNORED_PORTS: [u16; 10] = [22, 25, 53, 465, 587, 1025, 2222, 2345, 5005, 9229];

pub(super) const APPLICATION_WORDS: &str = "api app application backend gateway web webapp webserver";
pub(super) const INTERFACE_WORDS: &str =
    "admin client commander console dashboard dashboards docs gui monitor studio ui";
const PROXY_WORDS: &str =
    "balancer caddy envoy haproxy httpd lb loadbalancer nginx openresty proxy traefik varnish";
const TOOL_WORDS: &str = "adminer alertmanager backup cadvisor cert certbot certs cli exporter flower grafana jaeger \
    kafdrop kibana logstash loki mailcatcher maildev mailhog mailpit opentelemetry otel pgadmin pgweb phpmyadmin \
    prometheus redisinsight sentinel smtp smtp4dev swagger tools zipkin";
const REPLICA_WORDS: &str = "follower read reader readonly replica replicas secondary slave standby";

/// The guessed purpose of a service in its Compose project.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Application,
    Proxy,
    /// A database or a broker, with its protocol and port.
    Store(&'static str, u16),
    /// A dashboard, an exporter, or another service that clients don't use.
    Tool,
}

/// The clues to the purpose of a service.
pub(super) struct Evidence<'a> {
    pub(super) inspected: &'a Inspected<'a>,
    /// The name of its image, without the registry and the tag.
    image: &'a str,
    /// The ports that clients might use.
    pub(super) ports: Vec<u16>,
}

impl<'a> Evidence<'a> {
    pub(super) fn new(inspected: &'a Inspected<'a>) -> Evidence<'a> {
        let service = inspected.service;
        let image = service.image.as_deref().unwrap_or_default().rsplit('/').next().unwrap_or_default();
        let image = image.split([':', '@']).next().unwrap_or_default();

        let mut ports = service.ports.iter().map(|(port, _)| *port).collect_vec();
        if ports.is_empty() {
            ports.extend(inspected.setting("port PORT").and_then(|port| port.parse::<u16>().ok()));
        }
        if ports.is_empty() {
            ports = dockerfile_ports(service).unwrap_or_default();
        }
        ports.retain(|port| !IGNORED_PORTS.contains(port));
        Evidence { inspected, image, ports }
    }

    pub(super) fn purpose(&self) -> Purpose {
        if let (Some(database), Some(port)) = (self.inspected.database(), self.inspected.port()) {
            return Purpose::Store(database.protocol, port);
        }
        let is_pulled = self.inspected.service.build.is_none();
        if self.is_named(TOOL_WORDS) || (is_pulled && self.is_named(INTERFACE_WORDS)) {
            return Purpose::Tool;
        }
        if self.is_named(PROXY_WORDS) {
            return Purpose::Proxy;
        }
        if !matches!(self.inspected.kind, Kind::Unknown) {
            return Purpose::Tool;
        }
        // Check for an application name before a database name, because an application may be named after its
        // database, as in `redis-app`.
        if self.is_named(APPLICATION_WORDS) && !self.ports.iter().any(|port| protocol_on(*port).is_some()) {
            return Purpose::Application;
        }

        let has_web_port = self.ports.iter().any(|port| WEB_PORTS.contains(port));
        if let Some(&(protocol, port, names)) = self.named_store() {
            if !has_web_port || self.ports.contains(&port) || names.split(' ').any(|name| name == self.image)
            {
                return Purpose::Store(protocol, self.port_for(protocol).unwrap_or(port));
            }
            // A web server that is named after a database, such as `mongo-express`, administers that
            // database.
            if is_pulled {
                return Purpose::Tool;
            }
        }
        let by_port = self.ports.iter().find_map(|&port| Some(Purpose::Store(protocol_on(port)?, port)));
        match by_port {
            Some(store) if !has_web_port || !self.is_named(APPLICATION_WORDS) => store,
            _ => Purpose::Application,
        }
    }

    fn named_store(&self) -> Option<&'static (&'static str, u16, &'static str)> {
        let service = self.inspected.service;
        let program = service.words.first().map_or("", String::as_str);
        // Ignore program names that look like scripts, such as `wait-for-redis.sh`. Below, the service's name
        // is tried before the image, because one image may contain several servers.
        let program = if program.contains(['-', '_', '.']) { "" } else { program };
        let is_patroni = service.environment.keys().any(|name| name.starts_with("PATRONI_"));
        let is_etcd = self.inspected.setting("listen-client-urls ETCD_LISTEN_CLIENT_URLS").is_some();
        let configured = if is_etcd {
            "etcd"
        } else if is_patroni {
            "patroni"
        } else {
            ""
        };
        let clues = [service.name.as_str(), program, self.image, configured];
        clues.into_iter().find_map(|clue| STORES.iter().find(|(_, _, names)| has_word(clue, names)))
    }

    /// Returns the service's first port that is a default port of `protocol`.
    fn port_for(&self, protocol: &str) -> Option<u16> {
        self.ports.iter().copied().find(|port| protocol_on(*port) == Some(protocol))
    }

    /// Returns the port that most likely serves plain HTTP.
    pub(super) fn web_port(&self) -> Option<u16> {
        let common = WEB_PORTS.into_iter().find(|port| self.ports.contains(port));
        // Skip port 9000 of a PHP service, because it serves FastCGI instead of HTTP.
        let is_fast_cgi = |port: u16| port == 9000 && self.is_named("fpm php");
        let is_possible =
            |port: &u16| protocol_on(*port).is_none() && *port % 1000 != 443 && !is_fast_cgi(*port);
        common.or_else(|| self.ports.iter().copied().find(is_possible))
    }

    pub(super) fn publishes(&self, port: u16) -> bool {
        self.inspected.service.ports.iter().any(|(inside, outside)| *inside == port && outside.is_some())
    }

    /// True if the name of the service or its image has one of these words.
    pub(super) fn is_named(&self, words: &str) -> bool {
        has_word(&self.inspected.service.name, words) || has_word(self.image, words)
    }

    /// True if this service lists `other` in `depends_on`, or has the host name of `other` in an environment
    /// variable.
    pub(super) fn uses(&self, other: &Evidence<'_>) -> bool {
        let service = self.inspected.service;
        let name = other.inspected.service.name.as_str();
        let mut hosts =
            service.environment.values().flat_map(|value| value.split(['/', ':', '@', ',', '=', ';']));
        service.depends_on.contains_key(name) || hosts.any(|host| host == name)
    }
}

pub(super) fn is_replica(service: &Service) -> bool {
    let mut modes = service.environment.iter().filter(|(name, _)| name.ends_with("REPLICATION_MODE"));
    has_word(&service.name, REPLICA_WORDS)
        || modes.any(|(_, mode)| has_word(mode, REPLICA_WORDS))
        || has_word(&service.words.join(" "), "basebackup replicaof slaveof")
}

/// True if the string has one of these words, ignoring case and numbering. For example, `DB_Replica2` has
/// `replica`.
pub(super) fn has_word(text: &str, words: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphanumeric())
        .map(|part| part.trim_end_matches(|letter: char| letter.is_ascii_digit()))
        .any(|part| words.split_whitespace().any(|word| word.eq_ignore_ascii_case(part)))
}

/// Returns the protocol of a database or broker port. HTTP ports are left out, because applications use them
/// too.
pub(super) fn protocol_on(port: u16) -> Option<&'static str> {
    let store = STORES.iter().find(|(protocol, default, _)| *default == port && *protocol != HTTP);
    store.map(|(protocol, _, _)| *protocol)
}

fn dockerfile_ports(service: &Service) -> Option<Vec<u16>> {
    let build = service.build.as_ref()?;
    let path =
        Path::new(build["context"].as_str()?).join(build["dockerfile"].as_str().unwrap_or("Dockerfile"));
    let text = history::read_text(&path).ok()?;
    let lists = text.lines().filter_map(|line| line.trim().strip_prefix("EXPOSE "));
    let ports = lists.flat_map(str::split_whitespace);
    Some(ports.filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).collect())
}
