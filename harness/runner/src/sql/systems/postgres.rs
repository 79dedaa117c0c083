//! A single PostgreSQL, from the machine's packages or from `--bin`.

use std::path::{Path, PathBuf};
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
use crate::system::programs::{find_program_of, found, refuses_missing_program};

/// PostgreSQL 10 or later.
pub(crate) struct Postgres(Sql);

impl Default for Postgres {
    fn default() -> Postgres {
        Postgres(Sql::named("postgres", Login::usual("postgres").expect("it is a SQL database")))
    }
}

/// Creates the data folder before the first start. Its first argument is the program.
const START: &str = "\
[ -e PG_VERSION ] || \"${0%/*}/initdb\" --pgdata . --username postgres --auth trust --encoding UTF8 --no-locale --no-sync || exit
printf '%s\\n' 'local all all trust' 'host all all samenet trust' >pg_hba.conf
exec \"$0\" -D . \"$@\"";

/// The folders in which packages put the program. It is not always in `PATH`.
const FOLDERS: [&str; 2] = ["/usr/lib/postgresql", "/usr"];

/// The program of the newest installed version.
fn program(plan: &Plan) -> Option<PathBuf> {
    let named = find_program_of(&found(plan, "postgres"));
    if named.components().count() > 1 {
        // A link to it stands alone, without the program that creates the data folder.
        return std::fs::canonicalize(&named).ok().or(Some(named));
    }
    let versions = FOLDERS.iter().filter_map(|folder| std::fs::read_dir(folder).ok()).flatten().flatten();
    let programs = versions.map(|version| version.path().join("bin/postgres")).filter(|path| path.is_file());
    programs.max_by_key(|path| version(path))
}

/// The number in the name of the folder: `15`, or `pgsql-15`.
fn version(program: &Path) -> Option<u32> {
    let folder = program.parent()?.parent()?.file_name()?.to_str()?;
    folder.rsplit('-').next()?.parse().ok()
}

impl System for Postgres {
    fn name(&self) -> &'static str {
        "postgres"
    }

    fn description(&self) -> &'static str {
        "PostgreSQL: one node"
    }

    fn protocol(&self) -> &dyn Protocol {
        &self.0
    }

    fn faults(&self) -> &[Kind] {
        &[Kind::Kill, Kind::Pause]
    }

    /// The first start creates the data folder, which is slow on a busy machine.
    fn start_time(&self) -> Duration {
        Duration::from_mins(2)
    }

    fn usual_nodes(&self) -> u16 {
        1
    }

    fn leaves_shared_memory(&self) -> bool {
        true
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        if plan.nodes > 1 {
            return Err(Error::Plan("postgres supports only one node".to_owned()));
        }
        refuses_bugs_and_lossy_disks(self, plan)?;
        refuses_missing_program(plan)?;
        match program(plan) {
            Some(_) => Ok(()),
            None => Err(Error::Plan("PostgreSQL is not installed: apt-get install postgresql".to_owned())),
        }
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let Some(program) = program(plan) else { unreachable!("the plan was checked") };
        let (endpoints, clients) = (&map.nodes[&node], plan.concurrency());
        // Read locks of finished transactions are merged when there are ten times as many as processes. So few processes
        // are allowed: a client that has given up may still have one beside that of its successor, and probes need some.
        let own = [
            ("listen_addresses", endpoints.client.ip().to_string()),
            ("port", endpoints.client.port().to_string()),
            ("unix_socket_directories", String::new()),
            ("max_connections", (clients + clients / 2 + 8).to_string()),
            ("autovacuum_max_workers", "1".to_owned()),
            ("max_worker_processes", "0".to_owned()),
            ("max_wal_senders", "0".to_owned()),
            ("max_pred_locks_per_transaction", "256".to_owned()),
            ("shared_buffers", "32MB".to_owned()),
            ("deadlock_timeout", "10ms".to_owned()),
            // A statement whose client has given up must not go on. It does during a commit.
            ("statement_timeout", "900ms".to_owned()),
        ];
        let own = own.iter().map(|(name, value)| (*name, value.as_str()));
        let settings = own.chain(plan.settings_of(node));
        let settings = settings.flat_map(|(name, value)| ["-c".to_owned(), format!("{name}={value}")]);
        by_script(START, program, settings, endpoints)
    }

    fn program(&self, launch: &Launch) -> PathBuf {
        launch.arguments.get(2).map_or_else(|| "postgres".into(), PathBuf::from)
    }
}
