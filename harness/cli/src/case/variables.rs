//! Compares the variables of a Compose project with those that a case was saved with.
//!
//! A variable that is no longer set was probably forgotten, and a recheck of that other system could report a
//! fix. A new value is taken to be the user's change, like `--set`.

use history::printable;
use report::exit::CliError;
use report::words::quote;
use runner::{ComposeVariable, ComposeVariables};

use super::Case;

impl Case {
    /// Replaces the case's Compose variables with the current ones. Fails if one of them is no longer set.
    pub(super) fn update_variables(&mut self) -> Result<(), CliError> {
        let chosen = self.chosen.common.system();
        let system = self.unpacked.as_ref().map_or(chosen, |unpacked| &unpacked.system);
        if !runner::systems::is_file(system) {
            return Ok(());
        }
        // Ignore a system that fails to load, because planning the run reports it with a better message.
        let Ok(layout) = self.layout_of(system) else { return Ok(()) };
        let current = layout.compose_variables();
        let changes = changes(&self.compose_variables, &current)?;
        if !changes.is_empty() {
            let notes: Vec<String> = self.note_on_system.take().into_iter().chain(changes).collect();
            self.note_on_system = Some(notes.join("; "));
        }
        self.compose_variables = current;
        Ok(())
    }
}

/// True unless a variable that both cases use is known to differ.
pub(super) fn agree(one: &ComposeVariables, other: &ComposeVariables) -> bool {
    one.0.iter().all(|(name, variable)| other.0.get(name).is_none_or(|other| other == variable))
}

/// Describes each variable whose value is known to have changed. Fails if variables are no longer set.
fn changes(saved: &ComposeVariables, current: &ComposeVariables) -> Result<Vec<String>, CliError> {
    use ComposeVariable::{EnvFile, Hidden, Unset, Value};
    let mut changes = Vec::new();
    let mut missing = Vec::new();
    for (name, now) in &current.0 {
        match (saved.0.get(name), now) {
            (None, _) | (Some(Unset), Unset) => {}
            // A default in `.env` doesn't replace a value from the environment.
            (Some(Value(value)), Unset | EnvFile) => missing.push(format!("{name}={}", quote(value))),
            (Some(Hidden), EnvFile) | (Some(_), Unset) => missing.push(name.clone()),
            (Some(Unset), _) => changes.push(format!("{name} is set now, but wasn't in the saved case")),
            (Some(Value(old)), Value(new)) if old != new => {
                changes.push(format!("{name} is `{}` now, but was `{}`", printable(new), printable(old)));
            }
            (Some(_), _) => {}
        }
    }
    if missing.is_empty() {
        return Ok(changes);
    }
    Err(CliError::usage(format_args!(
        "the saved case had Compose variables that aren't set now, so this would test another system: {}\n  \
         hint: set them again, or set them to an empty value to do without",
        missing.join(" ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systems_differ_if_a_shared_variable_does() {
        let mode =
            |value: &str| ComposeVariables([("MODE".into(), ComposeVariable::Value(value.into()))].into());
        assert!(agree(&mode("race"), &mode("race")));
        assert!(agree(&ComposeVariables::default(), &mode("race")));
        assert!(!agree(&mode("race"), &mode("other")));
    }

    #[test]
    fn variable_may_change_but_not_disappear() {
        let compare = |saved: &str, current: &str| {
            let [saved, current] = [saved, current].map(|text| serde_json::from_str(text).unwrap());
            changes(&saved, &current).map_or_else(|error| error.why().to_owned(), |notes| notes.join("; "))
        };
        let race = r#"{"MODE": {"value": "race"}}"#;
        let unset = r#"{"MODE": "unset"}"#;
        assert_eq!(compare(race, race), "");
        assert_eq!(compare(race, r#"{"MODE": {"value": "fixed"}}"#), "MODE is `fixed` now, but was `race`");
        assert_eq!(compare(unset, race), "MODE is set now, but wasn't in the saved case");
        assert_eq!(compare(race, "{}"), "", "the project no longer uses it");
        assert_eq!(compare("{}", race), "", "an earlier release saved the case");
        assert!(compare(race, unset).contains("another system: MODE=race\n"));
        assert!(compare(race, r#"{"MODE": "env-file"}"#).contains("another system: MODE=race\n"));
        for saved in [r#"{"MODE": "hidden"}"#, r#"{"MODE": "env-file"}"#] {
            assert!(compare(saved, unset).contains("another system: MODE\n"));
        }
    }
}
