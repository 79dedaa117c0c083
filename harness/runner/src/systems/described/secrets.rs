//! The secrets that a run knows before its first op: from the environment, from options and from the file.

use std::env;
use std::sync::Arc;

use system_file::Description;
use workload::application::{Argument, Ops};

use super::roster::Settings;
use crate::error::Error;
use crate::settings::secrets::Secrets;

/// How the value of a secret option begins if the name of an environment variable follows. A command line is
/// recorded in many places, and other users can read it.
pub const FROM_ENVIRONMENT: &str = "env:";

/// Whether this name of `--set` is a secret option of the file.
pub(super) fn is_secret_option(file: &Description, setting: &str) -> bool {
    let name = setting.rsplit(':').next().unwrap_or(setting);
    file.options.contains_key(name) && file.application.secrets.contains(name)
}

/// The settings with the values of the environment variables that they name. Refuses a variable that is
/// needed and not set. Afterwards, `secrets` knows all values.
pub(super) fn resolve(file: &Description, settings: &Settings, secrets: &Secrets) -> Result<Settings, Error> {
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

/// These ops, with stand-ins for the values that the file lists for secret arguments.
pub(super) fn with_stand_ins(mut ops: Arc<Ops>, secrets: &Secrets) -> Arc<Ops> {
    for (name, argument) in Arc::make_mut(&mut ops).values_mut().flat_map(|op| &mut op.arguments) {
        match argument {
            Argument::OneOf(values) if secrets.is_named(name) => {
                for value in values {
                    *value = secrets.stand_in(value).into();
                }
            }
            Argument::Text(text) if secrets.is_named(name) && !text.contains('{') => {
                *text = secrets.stand_in(&text.as_str().into());
            }
            _ => {}
        }
    }
    ops
}
