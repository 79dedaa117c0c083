//! Registers the secrets that a system file declares, so that they can be redacted. Their values come from
//! environment variables, options and literal op arguments.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use system_file::Description;
use workload::application::{Argument, Ops};

use super::roster::SetValues;
use crate::capture::Capture;
use crate::error::Error;
use crate::settings::secrets::Secrets;

/// The prefix that makes a secret option read its value from an environment variable, as in
/// `--set token=env:TOKEN`. This keeps the secret off the command line, which is recorded and visible to
/// other users.
pub const FROM_ENVIRONMENT: &str = "env:";

/// How long the output of an application stays in memory before it is written. A server often logs a token
/// before it sends the response from which the harness learns that token.
const APPLICATION_OUTPUT_DELAY: Duration = Duration::from_secs(2);

/// Creates the capture for the output of a system's programs.
pub(super) fn capture(file: &Description, secrets: &Arc<Secrets>) -> Capture {
    let delay = if file.application.ops.is_empty() { Duration::ZERO } else { APPLICATION_OUTPUT_DELAY };
    Capture::new(secrets.clone(), delay)
}

/// True if this `--set` name, without any role or node prefix, is an option that the file lists in `secrets`.
pub(super) fn is_secret_option(file: &Description, setting: &str) -> bool {
    let name = setting.rsplit(':').next().unwrap_or(setting);
    file.options.contains_key(name) && file.application.secrets.contains(name)
}

/// Returns the settings with each secret `env:NAME` value read from the environment, and registers all secret
/// values in `secrets`. Fails if a required variable is not set.
pub(super) fn resolve(
    file: &Description,
    settings: &SetValues,
    secrets: &Secrets,
) -> Result<SetValues, Error> {
    let read = |variable: &str| {
        let value = env::var(variable).map_err(|_| {
            Error::Plan(format!("{}: the environment variable {variable} is not set", file.name))
        })?;
        secrets.learn_with_lines(&value);
        Ok::<_, Error>(value)
    };
    for variable in file.application.http.variables() {
        read(variable)?;
    }
    for (_, option) in file.options.iter().filter(|(name, _)| is_secret_option(file, name)) {
        secrets.learn_with_lines(&option.default);
    }

    let mut settings = settings.clone();
    for (_, value) in settings.iter_mut().filter(|(name, _)| is_secret_option(file, name)) {
        match value.strip_prefix(FROM_ENVIRONMENT) {
            Some(variable) => *value = read(variable)?,
            None => secrets.learn_with_lines(value),
        }
    }
    Ok(settings)
}

/// Returns the ops with the literal values of secret arguments replaced by placeholders.
pub(super) fn with_placeholders(mut ops: Arc<Ops>, secrets: &Secrets) -> Arc<Ops> {
    for (name, argument) in Arc::make_mut(&mut ops).values_mut().flat_map(|op| &mut op.arguments) {
        match argument {
            Argument::OneOf(values) if secrets.is_named(name) => {
                for value in values {
                    *value = secrets.register_value(value).into();
                }
            }
            Argument::Text(text) if secrets.is_named(name) && !text.contains('{') => {
                *text = secrets.register_value(&text.as_str().into());
            }
            _ => {}
        }
    }
    ops
}
