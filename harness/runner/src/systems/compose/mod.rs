//! Turns a Compose project into the description of a system.
//!
//! A system file with the key `compose` is parsed as usual, and then [completed](roles) with the ports and
//! logins of the services. For a bare Compose file, a system file is [generated](draft) first. This only
//! works if the project is a cluster of a [well-known database](databases). A project that may contain an
//! application is rejected, because testing only its database would give a misleading *valid*.

mod databases;
mod draft;
pub(super) mod roles;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use report::words::{program, quote};
use system_file::ComposeSource;

use crate::containers::{ContainerError, Project};
use crate::error::Error;

/// Generates the system file for a Compose file. Fails unless the project is a cluster of one well-known
/// database.
pub(super) fn inferred_system_file(path: &Path) -> Result<String, Error> {
    let (project, file_name) = load(path, Project::load)?;
    draft::for_database(&project, &file_name).map_err(|why| {
        Error::Plan(format!(
            "{}: cannot tell what to test in this Compose file, because {why}\n  hint: `{} init {}` drafts a system file \
             for it",
            path.display(),
            program(),
            quote(&path.to_string_lossy())
        ))
    })
}

/// Returns a system file for a Compose file, to be saved in the same directory. Also returns true if it is
/// complete, and false if the user has to add operations. Logs a warning if a service has an unsupported key.
pub fn draft_system_file(compose_file: &Path) -> Result<(String, bool), Error> {
    let (project, file_name) = load(compose_file, Project::load_for_draft)?;
    Ok(match draft::for_database(&project, &file_name) {
        Ok(text) => (text, true),
        Err(_) => (draft::for_application(&project, &file_name), false),
    })
}

fn load(
    path: &Path,
    read: impl FnOnce(&ComposeSource) -> Result<Arc<Project>, ContainerError>,
) -> Result<(Arc<Project>, String), Error> {
    let absolute = std::path::absolute(path).map_err(Error::file(path))?;
    let project = read(&ComposeSource::from_file(absolute));
    let project = project.map_err(|why| Error::Plan(format!("{}: {why}", path.display())))?;
    Ok((project, path.file_name().unwrap_or_default().to_string_lossy().into_owned()))
}
