//! Loads the description of a system from a file, a URL or the catalog.

use std::fmt::Display;
use std::path::Path;

use system_file::url::{GivenLogin, Password, WrittenUrl};
use system_file::{Description, Files, ParseContext, ParseError, Runs};

use super::compose;
use crate::connection::process_environment;
use crate::containers::Project;
use crate::error::Error;
use crate::paths::is_compose_file;
use crate::registry::{self, PlaceEntry};

/// Reads and parses a system file or a Compose file. Errors include the file's path.
pub(crate) fn read(path: &Path) -> Result<Description, Error> {
    let invalid = |why: &dyn Display| Error::Plan(format!("{}: {why}", path.display()));
    let absolute = std::path::absolute(path).map_err(|error| invalid(&error))?;
    let text = text_of(path)?;
    let files = Files::Directory(absolute.parent().unwrap_or(Path::new("/")).to_owned());

    // Load the Compose project first, because the rest of the file can refer to its services as roles.
    let mut context = context();
    if let Some(source) =
        system_file::compose_source(&text, &files, &context).map_err(|error| invalid(&error))?
    {
        let project = Project::load(&source).map_err(|error| invalid(&error))?;
        context = context
            .with_services(project.long_running().map(|one| (one.name.clone(), one.replicas)).collect());
    }
    system_file::parse(&text, &files, &context).map_err(|error| invalid(&error))
}

/// Returns the text of a system file. For a Compose file, that text is generated.
pub(super) fn text_of(path: &Path) -> Result<String, Error> {
    if is_compose_file(&path.to_string_lossy()) {
        return compose::inferred_system_file(path);
    }
    history::read_text(path).map_err(|error| Error::Plan(format!("{}: {error}", path.display())))
}

/// Describes the external cluster at this URL by generating a minimal system file.
pub(super) fn of_url(text: &str, password: Option<Password>) -> Result<Description, Error> {
    let invalid = |why: &dyn Display| Error::Plan(format!("this URL cannot be used: {why}"));
    let directory = std::env::current_dir().map_err(Error::file(Path::new(".")))?;
    let url = WrittenUrl::parse(text).map_err(|error| invalid(&error))?.relative_to(&directory);
    let protocol = url.protocol();
    if registry::client(protocol).is_none() {
        return Err(invalid(
            &"a service needs a system file with its ops; give this URL as `addresses` there",
        ));
    }

    // The generated file omits the password, so resolve the full URL here and set it on the role afterwards.
    let given = GivenLogin::new(None, password, None);
    let resolved = url.resolve(&given, &process_environment()).map_err(|error| invalid(&error))?;
    let addresses = toml::Value::from(url.without_password());
    let text = format!("name = '{protocol}'\nprotocol = '{protocol}'\naddresses = {addresses}");
    let mut file = parse(&text, &Files::Directory(directory)).map_err(|error| invalid(&error))?;
    file.roles[0].runs = Runs::Already(Box::new(resolved));
    Ok(file)
}

/// Parses a system file, which may refer to any client or network in the registry.
pub(super) fn parse(text: &str, files: &Files) -> Result<Description, ParseError> {
    system_file::parse(text, files, &context())
}

pub(super) fn context() -> ParseContext {
    let clients =
        registry::clients().iter().map(|client| (client.name(), client.default_account())).collect();
    let networks = registry::places().iter().map(PlaceEntry::name).collect();
    ParseContext::new(clients, networks, process_environment)
}
