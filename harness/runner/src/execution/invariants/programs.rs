//! Invariants that a user's program evaluates: either a command that reads the history, or a model.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::Duration;

use checker::{Checker as _, Verdict};
use history::{History, Key, Operation as _, Reader};
use itertools::Itertools as _;
use nemesis_net::process::describe;
use serde::Deserialize;
use serde_json::Value;
use system_file::Scope;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use workload::application::{Call, Finding, Ruling, merge_retries, text_of};

use super::model;
use super::unredacted::Unredacted;
use crate::execution::resources::check_budget;

/// The JSON object that an invariant's program prints as its last line.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "struct Answer")]
struct InvariantResult {
    verdict: Ruling,
    reason: Option<String>,
    #[serde(default)]
    ops: Vec<u64>,
}

/// Runs an invariant's program and parses the verdict on its last line. An exit code alone can't tell a
/// violation from a crash. `lines` is the length of the history.
pub(super) async fn run_program(
    name: &str,
    program: &Unredacted,
    limit: Duration,
    lines: u64,
) -> Result<Finding, String> {
    let launch = &program.launch;
    let Ok(status) = timeout(limit, program.programs.run(launch)).await else {
        return Err(format!("its program did not end within {limit:?}; `timeouts.setup` gives it more time"));
    };
    let status = status.map_err(|error| format!("its program did not start: {error}"))?;
    let line = program.last_line(&launch.stdout).unwrap_or_default();
    let response = match serde_json::from_str::<InvariantResult>(&line) {
        Ok(response) if status.success() || response.verdict != Ruling::Valid => response,
        Err(error) if status.success() => {
            // Redact before truncating, or a secret may not be recognized.
            let line = program.redact(&line);
            let error = program.redact(&error.to_string());
            return Err(format!(
                r#"its program must print a last line such as {{"verdict":"valid"}}, not `{line:.200}` ({error})"#
            ));
        }
        _ => {
            let last = program.last_line(&launch.stderr).map(|line| program.redact(&line));
            let last = last.map_or_else(String::new, |line| format!(": {line:.200}"));
            return Err(format!("its program failed ({}){last}", describe(status)));
        }
    };
    if let Some(index) = response.ops.iter().find(|index| **index >= lines) {
        return Err(format!("its program names the index {index}, which the history does not have"));
    }
    let reason =
        response.reason.map_or_else(|| "its program gave no details".to_owned(), |why| program.redact(&why));
    let mut finding = Finding::new(name, response.verdict, reason);
    finding.ops = response.ops;
    Ok(finding)
}

pub(super) fn read_history(path: &Path) -> Result<History<Call, Value>, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    Reader::<_, Call>::new(BufReader::new(file)).read_all().map_err(|error| error.to_string())
}

pub(super) fn check_model(
    name: &str,
    program: &Unredacted,
    scope: &Scope,
    cancel: CancellationToken,
) -> Result<Finding, String> {
    let mut history = read_history(&program.history)?;
    history.attempts = merge_retries(history.attempts);
    history.attempts.retain(|attempt| scope.ops.contains(&attempt.op.invocation().f));
    for attempt in &mut history.attempts {
        let key = scope.key.as_ref().and_then(|key| attempt.op.argument(key));
        attempt.key = key.map(|value| Key::new(text_of(value)));
    }
    let answered = history.attempts.iter().filter(|attempt| attempt.ret().is_some()).count();
    if answered == 0 {
        return Err("none of its ops succeeded".to_owned());
    }

    let budget = check_budget(history.attempts.len() as u64);
    let model = model::start(&program.programs, &program.launch, budget.time, cancel)
        .map_err(|error| program.redact(&error.to_string()))?;
    let assessment = model.assess(&history, &budget);
    if let Some(caveat) = assessment.caveat {
        return Err(program.redact(&caveat.to_string()));
    }
    match assessment.verdict {
        Verdict::Valid { .. } => {
            if let Some(key) = &scope.key
                && history.attempts.iter().map(|attempt| &attempt.key).all_unique()
            {
                return Err(format!(
                    "no two of its ops have the same `{key}`, so none could contradict another"
                ));
            }
            Ok(Finding::new(name, Ruling::Valid, format!("one order explains all {answered} results")))
        }
        Verdict::Unknown { .. } => {
            Err("the search ran out of time or memory; `key` or fewer clients shorten it".to_owned())
        }
        Verdict::Invalid { witness } => {
            let mut finding = Finding::new(name, Ruling::Invalid, program.redact(&witness.sentence));
            finding.ops = witness.ops.iter().map(|op| op.invoked).collect();
            Ok(finding)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use itertools::iproduct;
    use nemesis_net::Launch;
    use serde_json::json;

    use super::*;
    use crate::capture::Capture;
    use crate::settings::secrets::Secrets;
    use crate::testing::DEADLINE;

    /// Runs a shell script as the invariant for a history of ten lines.
    async fn answer_of(script: &str) -> Result<Finding, String> {
        let directory = tempfile::tempdir().unwrap();
        let program = shell(script, directory.path(), &Arc::default());
        run_program("it adds up", &program, DEADLINE, 10).await
    }

    /// Prepares a shell script as an invariant's program. `$1` is the path of the history file in
    /// `directory`.
    fn shell(script: &str, directory: &Path, secrets: &Arc<Secrets>) -> Unredacted {
        let history = directory.join("history.jsonl");
        let launch = Launch {
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into(), "sh".into(), history.clone().into()],
            stdout: directory.join("stdout"),
            stderr: directory.join("stderr"),
            ..Launch::default()
        };
        let output = Capture::new(secrets.clone(), Duration::ZERO);
        Unredacted::new(&launch, &history, secrets, &output, None).unwrap()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn program_sees_secrets_but_its_output_does_not_keep_them() {
        let directory = tempfile::tempdir().unwrap();
        let secrets = Arc::new(Secrets::new(["token".to_owned(), "pin".to_owned()].into()));
        let mut line = json!({ "token": "hush-hush-hush-hush", "pin": "hush1" });
        secrets.conceal(&mut line);
        fs::write(directory.path().join("history.jsonl"), format!("{line}\n")).unwrap();

        let script = r#"grep '"hush-hush-hush-hush","pin":"hush1"' "$1" >&2 &&
            echo '{"verdict":"invalid","reason":"hush-hush-hush… and hush1"}'"#;
        let program = shell(script, directory.path(), &secrets);
        let finding = run_program("it adds up", &program, DEADLINE, 1).await.unwrap();
        drop(program);

        assert!(finding.reason.starts_with("secret-") && !finding.reason.contains("hush"), "{finding:?}");
        let files = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
        let contents = files.map(|file| fs::read_to_string(file).unwrap()).collect_vec();
        assert_eq!(contents.len(), 3);
        assert!(
            contents.iter().all(|text| text.contains("secret-") && !text.contains("hush")),
            "{contents:?}"
        );
    }

    #[test]
    fn model_with_a_key_for_each_op_is_undecided() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.jsonl");
        let lines = iproduct!([1, 2], ["invoke", "ok"]).map(|(id, kind)| {
            format!(r#"{{"process":0,"type":"{kind}","f":"book","value":{{"id":{id},"seat":7}}}}"#)
        });
        fs::write(&path, lines.collect_vec().join("\n")).unwrap();
        let check = |key: &str, response: &str| {
            let script = format!(r#"echo '{{"state":0}}'; while read step; do echo '{response}'; done"#);
            let program = shell(&script, directory.path(), &Arc::default());
            let scope = Scope { ops: vec!["book".to_owned()], key: Some(key.to_owned()) };
            check_model("booked once", &program, &scope, CancellationToken::new())
        };
        let accepts = r#"{"state":0}"#;
        let rejects = r#"{"impossible":true}"#;
        assert_eq!(check("seat", accepts).unwrap().verdict, Ruling::Valid);
        assert!(check("id", accepts).unwrap_err().starts_with("no two of its ops have the same `id`"));
        assert_eq!(check("id", rejects).unwrap().verdict, Ruling::Invalid);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_the_last_line_of_a_program_decides() {
        let valid = answer_of(r#"echo '{"verdict":"invalid"}'; echo '{"verdict":"valid"}'"#).await.unwrap();
        assert_eq!(valid.verdict, Ruling::Valid);
        let invalid =
            answer_of(r#"echo '{"verdict":"invalid","reason":"no","ops":[9]}'; exit 1"#).await.unwrap();
        assert_eq!(
            (invalid.verdict, &invalid.reason[..], &invalid.ops[..]),
            (Ruling::Invalid, "no", &[9][..])
        );

        for (script, words) in [
            (r#"echo '{"verdict":"valid"}'; echo oops >&2; exit 1"#, "(exit 1): oops"),
            (r#"echo '{"verdict":"invalid","ops":[10]}'"#, "which the history does not have"),
            ("true", "must print a last line"),
        ] {
            let why = answer_of(script).await.unwrap_err();
            assert!(why.contains(words), "{why}");
        }
    }
}
