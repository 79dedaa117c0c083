//! Finds a system by its name, file or URL, and validates a plan against it.

pub mod catalogue;
mod compose;
mod file_defined;
pub(crate) mod load;
mod network_choice;
mod plan_check;
mod random_password;
pub(crate) mod saved_file;
pub(crate) mod supplied_secrets;

use std::path::Path;
use std::sync::Arc;

use system_file::url::is_url;
pub use system_file::url::take_password;

pub use self::compose::draft_system_file;
use self::file_defined::Described;
pub use self::file_defined::secrets::FROM_ENVIRONMENT;
pub use crate::cluster::interface::system::System;
use crate::error::Error;
pub use crate::paths::{is_compose_file, is_file};
use crate::registry::bundled;
pub use crate::settings::layout::{Layout, LeaderSource};
use crate::settings::overrides::Overrides;
use crate::settings::plan::NetworkKind;

/// Returns the system with this name, file or URL, with the user's overrides applied.
pub fn find(name: &str, overrides: &Overrides) -> Result<Arc<dyn System>, Error> {
    find_in(name, None, overrides)
}

/// Like [`find`], but prepares the system to run in `network`.
fn find_in(
    name: &str,
    network: Option<NetworkKind>,
    overrides: &Overrides,
) -> Result<Arc<dyn System>, Error> {
    if let Some(system) = bundled().into_iter().find(|system| system.name() == name) {
        if let Some(role) = overrides.role_nodes.keys().chain(overrides.role_programs.keys()).next() {
            return Err(Error::Plan(format!(
                "{name} has only one kind of node, so there is no role `{role}`"
            )));
        }
        return Ok(system);
    }
    let mut file = match catalogue::find(name) {
        Some(entry) => entry.description(),
        None if is_url(name) => load::of_url(name, overrides.password.clone())?,
        None if is_file(name) => load::read(Path::new(name))?,
        None => {
            let known = catalogue::names().join(", ");
            let why = format!(
                "unknown system `{name}`; known: {known}, or a system file such as ./system.toml, or a URL"
            );
            return Err(Error::Plan(why));
        }
    };
    random_password::add_if_exposed(&mut file, network);
    Ok(Arc::new(Described::new(file, is_compose_file(name), overrides)?))
}
