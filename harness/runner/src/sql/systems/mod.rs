//! The SQL databases that need no system file.

mod galera;
mod mariadb;
mod postgres;

use std::path::PathBuf;

use nemesis_net::Launch;

use crate::system::addresses::Endpoints;

pub(crate) use galera::Galera;
pub(crate) use mariadb::MariaDb;
pub(crate) use postgres::Postgres;

/// Runs a script in the node's data folder, with the program as `$0` and its flags as `$@`.
fn by_script(
    script: &str,
    program: PathBuf,
    flags: impl Iterator<Item = String>,
    endpoints: &Endpoints,
) -> Launch {
    let data = endpoints.data();
    Launch {
        program: "/bin/sh".into(),
        arguments: ["-c".into(), script.into(), program.into()]
            .into_iter()
            .chain(flags.map(Into::into))
            .collect(),
        folder: Some(std::path::absolute(&data).unwrap_or(data)),
        refuses_root: true,
        ..Launch::default()
    }
}
