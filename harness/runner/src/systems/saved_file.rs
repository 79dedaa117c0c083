//! Saves the user's system file with a run, so that the run can still be understood after the file has
//! changed.
//!
//! Run directories get attached to bug reports, so the copy must not have secrets. It is written from the
//! parsed file, because a comment can hide a password too. A value that is redacted by mistake only makes the
//! copy less useful.

use std::path::Path;

use toml::{Table, Value};

use crate::classifier::{Classifier, for_each_named_value, text_of};
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::settings::secrets::{REDACTED, Secrets};

const FILE: &str = "system.toml";

/// Writes a redacted copy of the system file at `path` into the run's directory.
pub(crate) fn save(path: &Path, secrets: &Secrets, directory: &RealRunDirectory) -> Result<(), Error> {
    let error = |why: &dyn std::fmt::Display| Error::Plan(format!("{}: {why}", path.display()));
    let text = super::load::text_of(path)?;
    let file = text.parse().map_err(|_| error(&"the file has changed, and is no longer valid TOML"))?;
    let copy = redacted(file, secrets);
    directory
        .write(FILE, format!("# The system file of this run, without its comments and secrets.\n\n{copy}"))
}

fn redacted(mut file: Table, secrets: &Secrets) -> Table {
    // Collect all secrets before redacting, because a secret's value may also appear without a revealing key
    // name, for example as a command's argument.
    let mut classifier = Classifier::new(secrets.names.clone());
    classifier.scan_system_file(file.clone());
    let everywhere = classifier.distinctive(true);

    for_each_named_value(&mut file, &secrets.names, &mut |name, value| {
        if classifier.is_suspect(name, &text_of(value)) {
            *value = REDACTED.into();
        } else if let Value::String(text) = value {
            for secret in &everywhere {
                *text = text.replace(secret, REDACTED);
            }
            // Also redact secrets in `:SECRET@` and `NAME=SECRET`. This covers trivial passwords such as `1`,
            // which are too common to replace everywhere.
            for (name, secret) in &classifier.found {
                *text = text.replace(&format!(":{secret}@"), &format!(":{REDACTED}@"));
                *text = text.replace(&format!("{name}={secret}"), &format!("{name}={REDACTED}"));
            }
            *text = secrets.concealed(text);
        }
    });
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_has_no_secrets_and_keeps_the_rest() {
        let file = r#"
            # old password: hush0
            protocol = "postgres"
            password = "postgres"
            secrets = ["pin", "licence"]
            option.licence = { default = "hush1" }
            headers = { Authorization = "Bearer {login.token}", X-Api-Key = "hush2", Cookie = "id=hush3" }
            role.db.addresses = "postgres://ann:hu@sh/4@localhost/shop?sslpassword=hush5"
            role.cache.addresses = "redis://hush6@localhost"
            role.app.start = ["app", "--db-password", "hush7", "--port", "{port}", "-a", "hush6", "TOKEN=hush8"]
            role.app.environment = { SECRET_KEY = "hush9", MODE = "test" }
            role.db.environment = { MYSQL_PWD = "hush11", RABBITMQ_DEFAULT_PASS = "1", URL = "amqp://a:1@10.0.0.1" }
            login = { request = "POST /login", form = { pin = 4821 }, take.token = "access_token" }
            op.pay.arguments.pin.one-of = ["hush10"]
        "#;
        let expected = r#"
            protocol = "postgres"
            password = "[redacted]"
            secrets = ["pin", "licence"]
            option.licence = { default = "[redacted]" }
            headers = { Authorization = "Bearer {login.token}", X-Api-Key = "[redacted]", Cookie = "[redacted]" }
            role.db.addresses = "postgres://ann:[redacted]@localhost/shop?sslpassword=[redacted]"
            role.cache.addresses = "redis://[redacted]@localhost"
            role.app.start = ["app", "--db-password", "[redacted]", "--port", "{port}", "-a", "[redacted]", "TOKEN=[redacted]"]
            role.app.environment = { SECRET_KEY = "[redacted]", MODE = "test" }
            role.db.environment = { MYSQL_PWD = "[redacted]", RABBITMQ_DEFAULT_PASS = "[redacted]", URL = "amqp://a:[redacted]@10.0.0.1" }
            login = { request = "POST /login", form = { pin = "[redacted]" }, take.token = "access_token" }
            op.pay.arguments.pin.one-of = ["[redacted]"]
        "#;
        let secrets = Secrets::new(["pin".to_owned(), "licence".to_owned()].into());
        assert_eq!(redacted(file.parse().unwrap(), &secrets), expected.parse().unwrap());
    }
}
