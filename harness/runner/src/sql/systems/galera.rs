//! MariaDB with Galera, from the machine's packages: every node takes writes, and all certify them in one order.
//!
//! The first node founds the cluster, and the others copy its files with `rsync`. After a kill, a node looks up in its
//! tables how far it had come, as the package's service does. If all were killed, they restore the cluster by
//! themselves once all are back (`pc.recovery`). After an orderly shutdown of all they do not, so there is no fault
//! `restart`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use super::mariadb::{self, MariaDb};
use crate::error::Error;
use crate::plan::Plan;
use crate::protocol::Protocol;
use crate::system::addresses::ClusterMap;
use crate::system::interface::System;
use crate::system::programs::is_installed;

/// MariaDB 10.4 or later, with Galera 4.
#[derive(Default)]
pub(crate) struct Galera(MariaDb);

/// Its first argument is the program.
const START: &str = r#"PATH=${0%/*}/../bin:${0%/*}/../scripts:$PATH
set -- --no-defaults --datadir="$PWD" --socket=/tmp/socket --pid-file=/tmp/pid --skip-name-resolve "$@"
if [ -e grastate.dat ]; then
    rm -f ./*sst*.pid # the ids of ended processes are used again
    position=$("$0" "$@" --wsrep-recover 2>&1 | sed -n 's/.*Recovered position: //p')
    exec "$0" "$@" ${position:+"--wsrep-start-position=$position"}
elif [ "$(uname -n)" = n1 ] && ! [ -e /tmp/users.sql ]; then
    printf '%s\n' 'FLUSH PRIVILEGES;' 'CREATE DATABASE test;' 'CREATE USER root;' 'GRANT ALL ON *.* TO root;' >/tmp/users.sql
    mariadb-install-db --no-defaults --datadir=. --skip-test-db --skip-name-resolve --innodb-log-file-size=8M || exit
    "$0" "$@" --wsrep-on=OFF --wsrep-provider=none --bootstrap </tmp/users.sql || exit
    exec "$0" "$@" --wsrep-new-cluster
fi
exec "$0" "$@""#;

/// Where packages put the library.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/galera/libgalera_smm.so",
    "/usr/lib64/galera-4/libgalera_smm.so",
    "/usr/lib64/galera/libgalera_smm.so",
];

/// A silent node is excluded after 1.5 s instead of 5 s, so that this happens within a fault. A node that starts waits
/// for the others however long they are down.
const OPTIONS: &str = "gcache.size=32M;evs.keepalive_period=PT0.3S;evs.inactive_check_period=PT0.2S;\
    evs.suspect_timeout=PT1.5S;evs.inactive_timeout=PT3S;evs.install_timeout=PT3S;evs.join_retrans_period=PT0.3S;\
    gmcast.time_wait=PT1S;pc.wait_prim_timeout=PT1H";

fn library() -> Option<&'static str> {
    LIBRARIES.into_iter().find(|path| Path::new(path).exists())
}

impl System for Galera {
    fn name(&self) -> &'static str {
        "galera"
    }

    fn description(&self) -> &'static str {
        "MariaDB with Galera: every node accepts writes"
    }

    fn protocol(&self) -> &dyn Protocol {
        self.0.protocol()
    }

    fn faults(&self) -> &[Kind] {
        &[Kind::Partition, Kind::Kill, Kind::Pause, Kind::Packets]
    }

    fn needs_private_network(&self) -> bool {
        true
    }

    /// Nodes copy the files one after the other.
    fn start_time(&self) -> Duration {
        Duration::from_mins(2)
    }

    fn settings(&self) -> BTreeMap<String, String> {
        [("wsrep-provider-options".to_owned(), OPTIONS.to_owned())].into()
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        mariadb::check(self, plan)?;
        let has_library = library().is_some()
            || plan.settings.keys().any(|name| name.replace('_', "-") == "wsrep-provider");
        match [("galera-4", has_library), ("rsync", is_installed("rsync".as_ref()))]
            .into_iter()
            .find(|(_, has)| !has)
        {
            Some((package, _)) => {
                Err(Error::Plan(format!("{package} is not installed: apt-get install {package}")))
            }
            None => Ok(()),
        }
    }

    fn program(&self, launch: &Launch) -> PathBuf {
        self.0.program(launch)
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let settings = [
            ("innodb-log-file-size", "8M"),
            ("innodb-autoinc-lock-mode", "2"),
            ("binlog-format", "ROW"),
            ("wsrep-on", "ON"),
            ("wsrep-provider", library().unwrap_or("none")),
            ("wsrep-cluster-address", &format!("gcomm://{}", itertools::join(map.nodes.keys(), ","))),
            ("wsrep-node-address", &map.nodes[&node].peer.ip().to_string()),
        ];
        mariadb::launch(START, &settings, node, map, plan)
    }
}
