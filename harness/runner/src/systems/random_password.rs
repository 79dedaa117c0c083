//! Protects a server on loopback with a random password.
//!
//! Every local user can connect to a loopback port, and the administrator of a SQL database can read files
//! and run programs as the user who started the server. The private network prevents such connections, but
//! some machines don't allow it. A system file with `random-password` then gets a new password for each run.
//!
//! The key has no effect in an imported file, because the importing file's programs wouldn't know the
//! password.

use rand::distr::{Alphanumeric, SampleString as _};
use system_file::Description;

use crate::settings::options::NetworkKind;

/// The environment variable that passes the password to a node's commands. Unlike a command line, the
/// environment is hidden from other users.
const VARIABLE: &str = "HARNESS_RANDOM_PASSWORD";

const LENGTH: usize = 24;

/// Generates a password if the file asks for one, and its nodes will listen on loopback. `network` is the
/// plan's network.
pub(super) fn add_if_exposed(file: &mut Description, network: Option<NetworkKind>) {
    let is_private = [file.network, network].contains(&Some(NetworkKind::Private));
    if !file.random_password || is_private {
        return;
    }
    let password = Alphanumeric.sample_string(&mut rand::rng(), LENGTH);
    for role in &mut file.roles {
        role.environment.insert(VARIABLE.to_owned(), password.clone());
    }
    file.login.get_or_insert_default().password = password.into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::catalog;

    /// Returns the password of a catalog entry's clients, and checks that its node gets the same password.
    fn password(name: &str, network: Option<NetworkKind>) -> String {
        let mut file = catalog::find(name).unwrap().description();
        add_if_exposed(&mut file, network);
        let password = file.login.unwrap().password.expose().to_owned();
        assert_eq!(file.roles[0].environment.get(VARIABLE).cloned().unwrap_or_default(), password);
        password
    }

    #[test]
    fn database_has_a_new_password_unless_its_network_is_private() {
        for name in ["postgres", "mariadb"] {
            assert_eq!(password(name, Some(NetworkKind::Private)), "");
            assert_eq!(password(name, Some(NetworkKind::Proxy)).len(), LENGTH);
            assert_ne!(password(name, None), password(name, None));
        }
    }

    #[test]
    fn every_sql_database_in_the_catalog_is_hidden_from_other_users() {
        for entry in catalog::entries() {
            let file = entry.description();
            if matches!(file.protocol.built_in(), Some("postgres" | "mysql")) {
                let is_private = file.network == Some(NetworkKind::Private);
                assert!(is_private || file.random_password, "{}", entry.name());
            }
        }
    }
}
