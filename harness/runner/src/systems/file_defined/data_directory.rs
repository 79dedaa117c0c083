//! Checks whether a faulty disk can replace a system's data directories.

use system_file::{Check, Description, Speaks};

use super::roster::Roster;

/// Returns the reason why the system can't use faulty disks, if any. Only a node's own processes see its
/// faulty disk. Any other command would see the files as they were before the node started.
pub(super) fn obstacle(file: &Description, roster: &Roster) -> Option<String> {
    let mut commands: Vec<(&str, &[String])> = Vec::new();
    if let Speaks::Command(words) = &file.protocol {
        commands.push(("client", words));
    }
    commands.extend(file.application.commands.values().map(|command| ("run", &command.line.words[..])));
    commands.extend(roster.agree.iter().map(|agree| ("agree", &agree.words[..])));
    for role in &roster.roles {
        commands.extend(role.spec.setup.iter().map(|setup| ("setup", &setup.words[..])));
        for (key, check) in [("ready", &role.spec.ready), ("leader", &role.spec.leader)] {
            if let Some(Check::Command(command)) = check {
                commands.push((key, &command.words));
            }
        }
    }

    let names_data = |word: &String| word.contains("{data}") || word.contains("HARNESS_DATA");
    let (key, _) = commands.into_iter().find(|(_, words)| words.iter().any(names_data))?;
    Some(format!(
        "`{key}` uses the data directory, but only `start` and the programs that it starts see a faulty disk"
    ))
}
