//! Takes passwords and other secrets out of the command line, before any message or record can repeat them.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use report::exit::CliError;
use runner::systems::{FROM_ENVIRONMENT, Lookup};
use runner::{Classifier, Password};

use crate::case::{Case, variable_for};

/// The commands that forward arguments to the user's programs. Passwords in these arguments must not be
/// removed.
const FORWARDING_COMMANDS: [&str; 4] = ["crash", "maelstrom", "challenge", "course"];
/// The flags whose values are forwarded to other programs, and so must keep their passwords.
const FORWARDING_FLAGS: [&str; 3] = ["--set", "--toxiproxy", "--model-program"];

/// Removes the password from the URL of `--system`, and returns it. Also removes it from a misplaced URL,
/// because the usage error would print that URL.
pub(crate) fn take(arguments: &mut [OsString]) -> Result<Option<Password>, CliError> {
    let is_drop_in = arguments.first().is_some_and(|name| name.to_string_lossy().ends_with("maelstrom"));
    let command = arguments.get(1).map(|command| command.to_string_lossy());
    let passes_on = is_drop_in || command.is_some_and(|command| FORWARDING_COMMANDS.contains(&&*command));

    let mut password = None;
    let mut previous = String::new();
    for argument in arguments.iter_mut().take_while(|argument| !passes_on || *argument != "--") {
        let word = argument.to_string_lossy().into_owned();
        let is_value = passes_on || FORWARDING_FLAGS.contains(&previous.as_str());
        let is_stray = !is_value && !word.starts_with('-') && word.contains("://");
        let system = match word.strip_prefix("--system=") {
            Some(value) => Some(value),
            None if previous == "--system" || is_stray => Some(word.as_str()),
            None => None,
        };
        if let Some(system) = system
            && let (url, Some(found)) = runner::systems::take_password(system).map_err(CliError::usage)?
        {
            *argument = word.replace(system, &url).into();
            password = Some(found);
        }
        previous = word;
    }
    Ok(password)
}

/// If a `--set` value is a secret, re-executes this program with the value moved to an environment variable.
/// Returns only if there is no secret to move, or on an error.
pub(crate) fn move_secret_settings(words: &[String]) -> Result<(), CliError> {
    let command = words.get(1).map_or("", String::as_str);
    // Returns the argument index and the value of each `--flag value` or `--flag=value`.
    let values_of = |flag: &'static str| {
        words.iter().enumerate().skip(1).take_while(|(_, word)| *word != "--").filter_map(
            move |(position, word)| {
                let attached = word.strip_prefix(flag).and_then(|rest| rest.strip_prefix('='));
                Some((position, attached.or((words[position - 1] == flag).then_some(word.as_str()))?))
            },
        )
    };
    if !["run", "search", "recheck"].contains(&command) || values_of("--set").next().is_none() {
        return Ok(());
    }
    let findings = if command == "recheck" { &words[2..] } else { &[] };
    let mut paths = values_of("--replay").map(|(_, path)| path).chain(findings.iter().map(String::as_str));
    let case = paths.find_map(|path| Case::read(Path::new(path)).ok()).unwrap_or_default();
    let of_case = case.chosen.common.system.as_deref();
    let mut names = values_of("--system").map(|(_, name)| name).chain(of_case);
    let file = names.find(|name| runner::systems::is_file(name));
    let system = file.and_then(|file| runner::systems::find(file, &Lookup::default()).ok());

    let mut hidden = words.to_vec();
    let mut variables = Vec::new();
    for (position, setting) in values_of("--set") {
        let Some((name, value)) = setting.split_once('=') else { continue };
        let mut classifier = Classifier::default();
        classifier.scan_value(name, value);
        let is_declared = system.as_ref().is_some_and(|system| system.spec().is_secret_setting(name));
        if (is_declared || !classifier.secrets().is_empty()) && !value.starts_with(FROM_ENVIRONMENT) {
            let variable = variable_for(name);
            let start = words[position].strip_suffix(value).expect("the value ends the word");
            hidden[position] = format!("{start}{FROM_ENVIRONMENT}{variable}");
            variables.push((variable, value));
        }
    }
    if variables.is_empty() {
        return Ok(());
    }
    let program = env::current_exe().map_err(CliError::internal)?;
    let mut command = Command::new(program);
    command.arg0(&hidden[0]).args(&hidden[1..]).envs(variables);
    Err(CliError::internal(nemesis_net::open_files::restore_limit(&mut command).exec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keeps_password(line: &str) -> bool {
        let line = line.replace("URL", "postgres://ann:secret@db/shop");
        let mut arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        take(&mut arguments).unwrap();
        format!("{arguments:?}").contains("secret")
    }

    #[test]
    fn only_forwarded_arguments_keep_their_password() {
        for line in [
            "run --system URL",
            "run --system=URL",
            "run -- URL",
            "run --bin URL",
            "URL",
            "heal URL",
            "check URL",
        ] {
            assert!(!keeps_password(&format!("harness {line}")), "{line}");
        }
        for line in ["harness crash -- load URL", "harness run --set db=URL", "maelstrom test --bin node URL"]
        {
            assert!(keeps_password(line), "{line}");
        }
    }
}
