//! Runs a system file's `agree` and `version` commands, which query the whole cluster.

use nemesis_net::Launch;
use nemesis_net::process::describe;
use tokio::time::timeout;

use super::Cluster;
use crate::logs::quotes::{LastWords, output_since};

impl Cluster {
    /// True if the system file has an `agree` command.
    pub(crate) fn has_agree_command(&self) -> bool {
        self.agree.is_some()
    }

    /// Runs the `agree` command, if there is one, to check that the nodes hold the same data. The error
    /// contains the exit status and the most relevant line of output.
    pub(crate) async fn agrees(&self) -> Result<(), String> {
        match &self.agree {
            Some(agree) => self.output_of(agree).await.map(drop),
            None => Ok(()),
        }
    }

    /// Runs the `version` command and extracts the version. Returns `None` if there is no such command.
    pub(crate) async fn version(&self) -> Option<Result<String, String>> {
        let output = self.output_of(self.version.as_ref()?).await;
        Some(output.and_then(|text| version_in(&text).ok_or_else(|| "it printed no version".to_owned())))
    }

    async fn output_of(&self, launch: &Launch) -> Result<String, String> {
        // Output is appended to the file, so clear the previous attempt's output.
        let output = self.layout.output.transcript(&launch.stdout);
        output.clear();
        let limit = self.layout.timeouts.for_setup();
        let Ok(status) = timeout(limit, self.programs.run(launch)).await else {
            return Err(format!("it did not finish within {limit:?}"));
        };
        let status = status.map_err(|error| error.to_string())?;
        let secrets = &self.layout.secrets;
        if status.success() {
            // Use `concealed` rather than `concealed_output`, which also redacts short secrets and could
            // garble a version number.
            return Ok(secrets.concealed(&output_since(&output, 0)));
        }
        match LastWords::read(&[&output], |text| secrets.concealed_output(text)) {
            Some(words) => Err(format!("{}: {}", describe(status), words.line)),
            None => Err(describe(status)),
        }
    }
}

/// Returns the first word that looks like a version, such as `3.8.0` in
/// `Zookeeper version: 3.8.0, built on …`. Falls back to the whole output if it is a single line.
fn version_in(output: &str) -> Option<String> {
    let words = output.split(|letter: char| letter.is_whitespace() || "=,;()\"".contains(letter));
    let mut candidates = words.map(|word| word.trim_start_matches('v'));
    let found = candidates
        .find(|word| word.starts_with(|letter: char| letter.is_ascii_digit()) && word.contains('.'));
    let only_line = output.lines().next().filter(|_| output.trim().lines().count() == 1);
    found.or(only_line).map(|version| version.trim().chars().take(80).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_found_in_what_programs_print() {
        for (output, version) in [
            ("patroni 4.1.5\n", Some("4.1.5")),
            ("db version v8.3.7\nBuild Info: {}\n", Some("8.3.7")),
            ("Valkey server v=9.1.0 sha=00000000:0\n", Some("9.1.0")),
            ("5f0c21ab\n", Some("5f0c21ab")),
            ("usage: db\n  --help\n", None),
            ("", None),
        ] {
            assert_eq!(version_in(output).as_deref(), version, "{output}");
        }
    }
}
