//! Finds a system by its name, file or URL, and validates a plan against it.

pub mod catalog;
mod compose;
mod file_defined;
pub(crate) mod load;
mod lookup;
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
use self::file_defined::FileDefinedSystem;
pub use self::file_defined::secrets::FROM_ENVIRONMENT;
pub use self::lookup::Lookup;
pub use self::network_choice::EnteredNetwork;
pub use crate::cluster::interface::system::System;
pub use crate::cluster::interface::system_spec::SystemSpec;
use crate::error::Error;
pub use crate::paths::{is_compose_file, is_file};
use crate::registry::bundled;
pub use crate::settings::layout::{Layout, LeaderSource};

/// Returns the system with this name, file or URL.
pub fn find(name: &str, lookup: &Lookup) -> Result<Arc<dyn System>, Error> {
    if let Some(system) = bundled().into_iter().find(|system| system.spec().name == name) {
        if let Some(role) = lookup.named_roles().next() {
            return Err(Error::Plan(format!(
                "{name} has only one kind of node, so there is no role `{role}`"
            )));
        }
        return Ok(system);
    }
    let mut source = name.to_owned();
    let mut file = match catalog::find(name) {
        Some(entry) => entry.description(),
        None if is_url(name) => {
            let file = load::of_url(name, lookup.password.clone())?;
            // Remove any password from the URL, because the run directory records the source.
            (source, _) = take_password(name).map_err(|error| Error::Plan(error.to_string()))?;
            file
        }
        None if is_file(name) => load::read(Path::new(name))?,
        None => {
            let known = catalog::names().join(", ");
            let why = format!(
                "unknown system `{name}`; known: {known}, or a system file such as ./system.toml, or a URL"
            );
            return Err(Error::Plan(why));
        }
    };
    random_password::add_if_exposed(&mut file, lookup.network);
    Ok(Arc::new(FileDefinedSystem::new(file, source, lookup)?))
}
