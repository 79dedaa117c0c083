//! Keeps secrets out of `case.json`. The file has the name of an environment variable instead.
//!
//! | Secret | In the file |
//! |---|---|
//! | the password in the URL of `--system` | `password_variable` |
//! | a secret in `--set` | `name=env:SECRET_NAME`, usually already on the command line (see `passwords`) |
//! | `{env.X}` in a system file | nothing, because the case only names the system file |

use std::env;

use report::exit::CliError;
use runner::directory::RunSetup;
use runner::systems::{FROM_ENVIRONMENT, Lookup, System};
use runner::{Classifier, Password};

use super::Case;
use crate::args::Setting;

pub(crate) const PASSWORD_VARIABLE: &str = "SECRET_URL_PASSWORD";

/// Returns the environment variable that supplies the secret setting with this name.
pub(crate) fn variable_for(setting: &str) -> String {
    let name = setting.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
    format!("SECRET_{name}")
}

fn looks_secret(Setting { name, value }: &Setting) -> bool {
    Classifier::default().scan_value(name, value)
}

/// True if the value contains `[redacted]`, or a placeholder such as `secret-3fa9c1d2e07b5a64`.
fn is_redacted(value: &str) -> bool {
    let starts_with_hash = |text: &str| text.bytes().take_while(u8::is_ascii_hexdigit).count() >= 16;
    value.contains("[redacted]") || value.split("secret-").skip(1).any(starts_with_hash)
}

/// Returns a setting's value, reading `env:SECRET_NAME` from the environment. Options that the system
/// declares secret are returned unchanged, because the runner resolves them itself.
pub(crate) fn resolved_value(
    Setting { name, value }: &Setting,
    system: &dyn System,
) -> Result<String, CliError> {
    let variable = variable_for(name);
    if value.strip_prefix(FROM_ENVIRONMENT) != Some(&variable) || system.spec().is_secret_setting(name) {
        return Ok(value.clone());
    }
    env::var(&variable)
        .map_err(|_| CliError::usage(format_args!("--set {name}: set the environment variable {variable}")))
}

impl Case {
    /// Returns the settings that look like secrets, whose values are omitted from `case.json`.
    pub(crate) fn unsaved_settings(&self) -> Vec<Setting> {
        self.chosen.settings.iter().filter(|setting| looks_secret(setting)).cloned().collect()
    }

    pub(crate) fn without_secrets(mut self) -> Case {
        for setting in self.chosen.settings.iter_mut().filter(|setting| looks_secret(setting)) {
            setting.value = format!("{FROM_ENVIRONMENT}{}", variable_for(&setting.name));
        }
        self
    }

    /// Checks that each secret setting that `case.json` omits is available, either from the environment or
    /// from `run.json`.
    pub(super) fn resolve_secrets(&mut self) -> Result<(), CliError> {
        let Some(file) = self.file.clone() else { return Ok(()) };
        // Skip the options that the system file declares secret, because the runner resolves those itself.
        let system = runner::systems::find(self.chosen.common.system(), &Lookup::default()).ok();
        let is_declared =
            |name: &str| system.as_ref().is_some_and(|system| system.spec().is_secret_setting(name));

        for Setting { name, value } in &mut self.chosen.settings {
            let variable = variable_for(name);
            if value.strip_prefix(FROM_ENVIRONMENT) != Some(&variable)
                || is_declared(name)
                || env::var(&variable).is_ok()
            {
                continue;
            }
            // The variable is not set, so look for the value in `run.json`. It is unredacted there if it is
            // trivial or only suspected to be secret, or if an earlier release wrote the file.
            let recorded = || RunSetup::read(file.parent()?).ok()?.settings.remove(name);
            *value = recorded().filter(|value| !is_redacted(value)).ok_or_else(|| {
                CliError::usage(format_args!(
                    "{}: the value of `{name}` was not saved, because it looks like a secret; set the environment \
                     variable {variable}",
                    file.display()
                ))
            })?;
        }
        Ok(())
    }

    /// Returns the password for the system's URL: the `given` password from the command line, or else the
    /// value of `PASSWORD_VARIABLE` if the saved case had a password. With `None`, the client uses its
    /// defaults, such as `PGPASSWORD`.
    pub(crate) fn take_password(&mut self, given: Option<Password>) -> Option<Password> {
        if given.is_some() {
            self.password_variable = Some(PASSWORD_VARIABLE.to_owned());
            return given;
        }
        // Always read `PASSWORD_VARIABLE`, whatever name the case file gives. Otherwise, an untrusted file
        // could send any environment variable to a host of its choice.
        self.password_variable.as_ref()?;
        env::var(PASSWORD_VARIABLE).ok().map(Password::from)
    }
}
