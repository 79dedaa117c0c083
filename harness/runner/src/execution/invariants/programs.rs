//! The invariants that a program of the user decides: a command that reads the history, and a model.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::Duration;

use checker::{Budget, Checker as _, Verdict};
use history::{Key, Operation as _, Reader};
use itertools::Itertools as _;
use nemesis_net::Launch;
use nemesis_net::process::describe;
use serde::Deserialize;
use system_file::Scope;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use workload::application::{Call, Finding, Ruling, text_of};

use super::model;
use crate::cluster::inquiries::last_line;
use crate::cluster::programs::Programs;
use crate::settings::secrets::Secrets;

/// The last line of an invariant's program.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Answer {
    verdict: Ruling,
    reason: Option<String>,
    #[serde(default)]
    ops: Vec<u64>,
}

/// An exit code does not decide, since a program that crashes has one, too. The history has so many `lines`.
pub(super) async fn run_program(
    name: &str,
    launch: &Launch,
    limit: Duration,
    lines: u64,
    secrets: &Secrets,
) -> Result<Finding, String> {
    let Ok(status) = timeout(limit, Programs::default().run(launch)).await else {
        return Err(format!("its program did not end within {limit:?}; `timeouts.setup` gives it more time"));
    };
    let status = status.map_err(|error| format!("its program did not start: {error}"))?;
    // A secret that is cut off would not be recognized.
    let last_line = |path| last_line(path).map(|line| secrets.concealed(&line));
    let line = last_line(&launch.stdout).unwrap_or_default();
    let answer = match serde_json::from_str::<Answer>(&line) {
        Ok(answer) if status.success() || answer.verdict != Ruling::Valid => answer,
        Err(error) if status.success() => {
            return Err(format!(
                r#"its program must print a last line such as {{"verdict":"valid"}}, not `{line:.200}` ({error})"#
            ));
        }
        _ => {
            let last = last_line(&launch.stderr).map_or_else(String::new, |line| format!(": {line:.200}"));
            return Err(format!("its program failed ({}){last}", describe(status)));
        }
    };
    if let Some(index) = answer.ops.iter().find(|index| **index >= lines) {
        return Err(format!("its program names the index {index}, which the history does not have"));
    }
    let reason = answer.reason.unwrap_or_else(|| "its program gave no details".to_owned());
    let mut finding = Finding::new(name, answer.verdict, reason);
    finding.ops = answer.ops;
    Ok(finding)
}

pub(super) fn check_model(
    name: &str,
    launch: &Launch,
    scope: &Scope,
    path: &Path,
    cancel: CancellationToken,
) -> Result<Finding, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    let mut history =
        Reader::<_, Call>::new(BufReader::new(file)).read_all().map_err(|error| error.to_string())?;
    history.attempts.retain(|attempt| scope.ops.contains(&attempt.op.ask().f));
    for attempt in &mut history.attempts {
        let key = scope.key.as_ref().and_then(|key| attempt.op.argument(key));
        attempt.key = key.map(|value| Key::new(text_of(value)));
    }
    let answered = history.attempts.iter().filter(|attempt| attempt.ret().is_some()).count();
    if answered == 0 {
        return Err("none of its ops succeeded".to_owned());
    }

    let model = model::start(launch, Budget::default().time, cancel).map_err(|error| error.to_string())?;
    let assessment = model.assess(&history, &Budget::default());
    if let Some(caveat) = assessment.caveat {
        return Err(caveat.to_string());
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
            Ok(Finding::new(name, Ruling::Valid, format!("one order explains all {answered} answers")))
        }
        Verdict::Unknown { .. } => {
            Err("the search ran out of time or memory; `key` or fewer clients shorten it".to_owned())
        }
        Verdict::Invalid { witness } => {
            let mut finding = Finding::new(name, Ruling::Invalid, witness.sentence);
            finding.ops = witness.ops.iter().map(|op| op.invoked).collect();
            Ok(finding)
        }
    }
}

#[cfg(test)]
mod tests {
    use itertools::iproduct;

    use super::*;
    use crate::testing::DEADLINE;

    /// What a shell script says about a history of ten lines.
    async fn answer_of(script: &str) -> Result<Finding, String> {
        let folder = tempfile::tempdir().unwrap();
        let launch = Launch {
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into()],
            stdout: folder.path().join("stdout"),
            stderr: folder.path().join("stderr"),
            ..Launch::default()
        };
        run_program("it adds up", &launch, DEADLINE, 10, &Secrets::default()).await
    }

    #[test]
    fn model_with_a_key_for_each_op_is_undecided() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.jsonl");
        let lines = iproduct!([1, 2], ["invoke", "ok"]).map(|(id, kind)| {
            format!(r#"{{"process":0,"type":"{kind}","f":"book","value":{{"id":{id},"seat":7}}}}"#)
        });
        std::fs::write(&path, lines.collect_vec().join("\n")).unwrap();
        let check = |key: &str, answer: &str| {
            let script = format!(r#"echo '{{"state":0}}'; while read step; do echo '{answer}'; done"#);
            let launch = Launch {
                program: "sh".into(),
                arguments: vec!["-c".into(), script.into()],
                stderr: folder.path().join("stderr"),
                ..Launch::default()
            };
            let mut scope = Scope::default();
            scope.ops = vec!["book".to_owned()];
            scope.key = Some(key.to_owned());
            check_model("booked once", &launch, &scope, &path, CancellationToken::new())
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
