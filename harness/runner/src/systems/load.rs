//! Gets the description of a system from a file, a URL or the catalogue.

use std::fmt::Display;
use std::path::Path;

use connection::process_environment;
use system_file::{Description, Files, ParseContext, ParseError, Runs};
use system_url::{GivenLogin, Password, WrittenUrl};

use crate::error::Error;
use crate::registry::{self, PlaceEntry};

/// Reads a file. Each error names the file and the line.
pub(crate) fn read(path: &Path) -> Result<Description, Error> {
    let refuse = |why: &dyn Display| Error::Plan(format!("{}: {why}", path.display()));
    let absolute = std::path::absolute(path).map_err(|error| refuse(&error))?;
    let text = history::read_text(&absolute).map_err(|error| refuse(&error))?;
    let folder = absolute.parent().unwrap_or(Path::new("/"));
    parse(&text, &Files::Folder(folder.to_owned())).map_err(|error| refuse(&error))
}

/// The description of a system that already runs: the smallest file that says so.
pub(super) fn of_url(text: &str, password: Option<Password>) -> Result<Description, Error> {
    let refuse = |why: &dyn Display| Error::Plan(format!("this URL cannot be used: {why}"));
    let folder = std::env::current_dir().map_err(Error::file(Path::new(".")))?;
    let url = WrittenUrl::parse(text).map_err(|error| refuse(&error))?.relative_to(&folder);
    let protocol = url.protocol();
    if registry::client(protocol).is_none() {
        return Err(refuse(
            &"a service needs a system file with its ops; give this URL as `addresses` there",
        ));
    }

    // The file lacks the password, so its role gets the URL that is resolved here.
    let given = GivenLogin::new(None, password, None);
    let resolved = url.resolve(&given, &process_environment()).map_err(|error| refuse(&error))?;
    let addresses = toml::Value::from(url.without_password());
    let text = format!("name = '{protocol}'\nprotocol = '{protocol}'\naddresses = {addresses}");
    let mut file = parse(&text, &Files::Folder(folder)).map_err(|error| refuse(&error))?;
    file.roles[0].runs = Runs::Already(Box::new(resolved));
    Ok(file)
}

/// Parses a file that may name all clients and places of the registry.
pub(super) fn parse(text: &str, files: &Files) -> Result<Description, ParseError> {
    let clients =
        registry::clients().iter().map(|client| (client.name(), client.default_account())).collect();
    let networks = registry::places().iter().map(PlaceEntry::name).collect();
    system_file::parse(text, files, &ParseContext::new(clients, networks, process_environment))
}
