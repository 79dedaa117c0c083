//! A single MariaDB or MySQL, from the machine's packages or from `--bin`.

use std::path::PathBuf;
use std::time::Duration;

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use super::by_script;
use crate::error::Error;
use crate::plan::Plan;
use crate::protocol::Protocol;
use crate::sql::{Login, Sql};
use crate::system::addresses::ClusterMap;
use crate::system::interface::{System, refuses_bugs_and_lossy_disks};
use crate::system::programs::{find_program_of, found, is_installed, needs_program, refuses_missing_program};

/// MariaDB 10 or later, or MySQL 8 or later.
pub(crate) struct MariaDb(Sql);

impl Default for MariaDb {
    fn default() -> MariaDb {
        MariaDb(Sql::named("mysql", Login::usual("mysql").expect("it is a SQL database")))
    }
}

const PROGRAM: &str = "mariadbd";

/// The program in `PATH`, or else where packages put it: on Debian, only root has that folder in its `PATH`.
fn installed() -> &'static str {
    if is_installed(PROGRAM.as_ref()) { PROGRAM } else { "/usr/sbin/mariadbd" }
}

/// Creates the data folder before the first start. Its first argument is the program.
const START: &str = "\
if ! [ -e mysql ]; then
    if \"$0\" --no-defaults --version | grep -q MariaDB; then
        PATH=${0%/*}/../bin:${0%/*}/../scripts:$PATH
        mariadb-install-db --no-defaults --datadir=. --auth-root-authentication-method=normal --skip-test-db || exit
    else
        \"$0\" --no-defaults --initialize-insecure --datadir=. || exit
    fi
fi
printf '%s\\n' 'CREATE DATABASE IF NOT EXISTS test;' 'CREATE USER IF NOT EXISTS root;' 'GRANT ALL ON *.* TO root;' >../init.sql
exec \"$0\" --no-defaults --datadir=\"$PWD\" --init-file=\"$PWD/../init.sql\" --socket= --pid-file=pid \"$@\"";

impl System for MariaDb {
    fn name(&self) -> &'static str {
        "mariadb"
    }

    fn description(&self) -> &'static str {
        "MariaDB: one node"
    }

    fn protocol(&self) -> &dyn Protocol {
        &self.0
    }

    fn faults(&self) -> &[Kind] {
        &[Kind::Kill, Kind::Pause, Kind::Restart]
    }

    /// The first start creates the data folder, which is slow on a busy machine.
    fn start_time(&self) -> Duration {
        Duration::from_mins(2)
    }

    fn usual_nodes(&self) -> u16 {
        1
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        if plan.nodes > 1 {
            return Err(Error::Plan(
                "mariadb supports only one node; for a cluster, use --system galera".to_owned(),
            ));
        }
        check(self, plan)
    }

    fn program(&self, launch: &Launch) -> PathBuf {
        launch.arguments.get(2).map_or_else(|| PROGRAM.into(), PathBuf::from)
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        launch(START, &[], node, map, plan)
    }
}

/// Refuses a plan that no MariaDB can run.
pub(super) fn check(system: &dyn System, plan: &Plan) -> Result<(), Error> {
    refuses_bugs_and_lossy_disks(system, plan)?;
    refuses_missing_program(plan)?;
    needs_program(plan, installed(), "MariaDB is not installed: apt-get install mariadb-server")
}

/// Starts a node by this script, with more settings. Those of the plan take precedence.
pub(super) fn launch(
    script: &str,
    more: &[(&str, &str)],
    node: NodeId,
    map: &ClusterMap,
    plan: &Plan,
) -> Launch {
    let program = find_program_of(&found(plan, installed()));
    let program = std::path::absolute(&program).unwrap_or(program);
    let endpoints = &map.nodes[&node];
    let own = [
        ("bind-address", endpoints.client.ip().to_string()),
        ("port", endpoints.client.port().to_string()),
        // The X Plugin of MySQL ignores `bind-address`, and would offer root to the whole network. With `loose`, MariaDB
        // accepts the flag, too.
        ("loose-mysqlx", "OFF".to_owned()),
        ("max-connections", (2 * plan.concurrency() + 10).to_string()),
        ("innodb-buffer-pool-size", "64M".to_owned()),
        // As long as clients wait; less is not possible.
        ("innodb-lock-wait-timeout", "1".to_owned()),
    ];
    let own = own.iter().map(|(name, value)| (*name, value.as_str()));
    let settings = own.chain(more.iter().copied()).chain(plan.settings_of(node));
    by_script(script, program, settings.map(|(name, value)| format!("--{name}={value}")), endpoints)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::addresses::Endpoints;

    /// Only MySQL has that plugin, and Debian has no package of it.
    #[test]
    fn x_plugin_is_switched_off() {
        let nodes = [(NodeId(1), Endpoints::at(([127, 0, 0, 1], 3306).into()))].into();
        let (token, dial, second_ports) = Default::default();
        let map = ClusterMap { token, nodes, dial, second_ports };
        let launch = MariaDb::default().launch(NodeId(1), &map, &Plan::default());
        assert!(launch.arguments.contains(&"--loose-mysqlx=OFF".into()), "{launch:?}");
    }
}
