//! Reads the ops that run a command, such as `run = ["pytest", "tests/test_orders.py"]`.

use std::collections::BTreeMap;

use history::meant_by;
use itertools::Itertools as _;
use serde::Deserialize;
use serde::de::IgnoredAny;
use toml::Spanned;

use super::reader::Reader;
use crate::application::OpCommand;
use crate::error::ParseError;
use crate::placeholders::names_in_op;

/// The keys that only an op with a command has.
pub(super) const COMMAND_KEYS: [&str; 2] = ["environment", "run"];
/// The end of an error message for users who may be looking for `run`.
pub(super) const RUN_HINT: &str =
    "\n  hint: to use tests or a script as an op, give the op a command, as in `run = [\"pytest\", \"-q\"]`";

/// The prefixes of the placeholders that only HTTP requests have.
const HTTP_PLACEHOLDERS: [&str; 4] = ["cookie.", "decoded-cookie.", "env.", "login."];

#[derive(Deserialize)]
struct FileEntry {
    #[serde(default)]
    environment: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    op: BTreeMap<String, CommandEntry>,
    #[serde(default)]
    invariant: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
struct CommandEntry {
    run: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    environment: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    #[expect(clippy::zero_sized_map_values, reason = "a TOML table can only be read as a map")]
    arguments: BTreeMap<Spanned<String>, IgnoredAny>,
}

impl Reader<'_> {
    /// Returns the command of each op that has one.
    pub(super) fn op_commands(&self) -> Result<BTreeMap<String, OpCommand>, ParseError> {
        let file: FileEntry = self.toml()?;
        let mut commands = BTreeMap::new();
        for (name, entry) in file.op {
            let Some(run) = entry.run else { continue };
            if file.invariant.is_empty() {
                let why = "an op with `run` needs an [[invariant]]: a command may fail during a fault, so its \
                           exit code can't show a bug";
                return Err(self.error(run.span(), why));
            }

            // The arguments become placeholders and variables, so they must not hide any others.
            for argument in entry.arguments.keys() {
                self.known
                    .check_unused(argument.get_ref())
                    .map_err(|why| self.error(argument.span(), why))?;
            }
            let arguments = entry.arguments.keys().map(|name| name.get_ref().as_str()).collect_vec();
            for word in run.get_ref() {
                self.check_placeholders(&Spanned::new(run.span(), word.clone()), &arguments)?;
            }
            let mut environment = BTreeMap::new();
            for (variable, value) in file.environment.iter().chain(&entry.environment) {
                self.check_placeholders(value, &arguments)?;
                environment.insert(variable.clone(), value.get_ref().clone());
            }
            commands.insert(name, OpCommand { line: self.unchecked_command(run)?, environment });
        }
        Ok(commands)
    }

    fn check_placeholders(&self, text: &Spanned<String>, arguments: &[&str]) -> Result<(), ParseError> {
        let known = self.known.with_arguments(arguments);
        known.check(text.get_ref()).map_err(|why| self.error(text.span(), why))?;

        // `check` accepts names with a dot or a capital as another language's syntax.
        for name in names_in_op(text.get_ref()) {
            if HTTP_PLACEHOLDERS.iter().any(|prefix| name.starts_with(prefix)) && !known.has_role_of(name) {
                let why =
                    format!("`{{{name}}}` is only for HTTP requests; a command inherits the environment");
                return Err(self.error(text.span(), why));
            }
            let is_camel_case = name.starts_with(char::is_lowercase) && name.contains(char::is_uppercase);
            if is_camel_case && meant_by(name, arguments).is_some() {
                self.check_name("argument", name, text.span(), arguments)?;
            }
        }
        Ok(())
    }
}
