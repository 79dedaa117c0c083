//! Results for build servers: `JUnit` XML, which most of them display, and a summary in Markdown.

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use checker::draw::text::abridged;
use clap::Args;
use history::printable;

use crate::exit::Refusal;
use crate::flags::{count, writable_file};

/// Where to write the results.
#[derive(Args, Clone, Debug)]
pub struct BuildServer {
    /// Write the verdicts to this file as JUnit XML, one test case per verdict
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,

    /// Append a Markdown table of the verdicts to this file, such as `$GITHUB_STEP_SUMMARY` on GitHub
    #[arg(long, value_name = "FILE")]
    pub summary: Option<PathBuf>,
}

/// One verdict.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Case {
    /// The seed of the run, or the file.
    pub name: String,
    /// How long it took.
    pub took: Duration,
    /// The verdict.
    pub outcome: Outcome,
    /// The page with the evidence, in the folder of the run.
    pub page: Option<PathBuf>,
}

/// The verdict, with the reason if it is not valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Every guarantee held.
    Valid,
    /// A guarantee was violated.
    Invalid(String),
    /// No verdict, or an error.
    Unknown(String),
}

impl Outcome {
    /// Parses a verdict.
    pub fn of(verdict: &str, reason: Option<&str>) -> Outcome {
        let reason = reason.unwrap_or("no reason given").to_owned();
        match verdict {
            "valid" => Outcome::Valid,
            "invalid" => Outcome::Invalid(reason),
            _ => Outcome::Unknown(reason),
        }
    }
}

impl BuildServer {
    /// Checks that the files can be written, before a long run starts.
    pub fn check(&self) -> Result<(), Refusal> {
        self.junit.as_deref().map(|path| writable_file("--junit", path)).transpose()?;
        if let Some(path) = &self.summary {
            let there = path.exists();
            let opened = OpenOptions::new().create(true).append(true).open(path);
            opened.map_err(|error| Refusal::wrong(format_args!("--summary {}: {error}", path.display())))?;
            if !there {
                let _ = std::fs::remove_file(path); // it is made when there is something to say
            }
        }
        Ok(())
    }

    /// Writes the requested files.
    pub fn write(&self, suite: &str, cases: &[Case]) -> Result<(), Refusal> {
        if let Some(path) = &self.junit {
            let written = std::fs::write(path, junit(suite, cases));
            written.map_err(|error| Refusal::wrong(format_args!("--junit {}: {error}", path.display())))?;
        }
        if let Some(path) = &self.summary {
            let file = OpenOptions::new().create(true).append(true).open(path);
            let written = file.and_then(|mut file| file.write_all(markdown(suite, cases).as_bytes()));
            written.map_err(|error| Refusal::wrong(format_args!("--summary {}: {error}", path.display())))?;
        }
        Ok(())
    }
}

fn junit(suite: &str, cases: &[Case]) -> String {
    let suite = in_xml(suite);
    let number = |what: fn(&Outcome) -> bool| cases.iter().filter(|case| what(&case.outcome)).count();
    let failures = number(|outcome| matches!(outcome, Outcome::Invalid(_)));
    let errors = number(|outcome| matches!(outcome, Outcome::Unknown(_)));
    let mut out = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <testsuite name=\"{suite}\" tests=\"{}\" failures=\"{failures}\" errors=\"{errors}\">\n",
        cases.len()
    );
    for Case { name, took, outcome, page } in cases {
        let (name, seconds) = (in_xml(name), took.as_secs_f64());
        let _ = write!(out, "  <testcase classname=\"{suite}\" name=\"{name}\" time=\"{seconds:.3}\"");
        let (element, reason) = match outcome {
            Outcome::Valid => {
                out.push_str("/>\n");
                continue;
            }
            Outcome::Invalid(reason) => ("failure", in_xml(&abridged(reason))),
            Outcome::Unknown(reason) => ("error", in_xml(&abridged(reason))),
        };
        let page = page.as_ref().map(|page| in_xml(&format!("page: {}", page.display()))).unwrap_or_default();
        let _ = writeln!(out, ">\n    <{element} message=\"{reason}\">{page}</{element}>\n  </testcase>");
    }
    out + "</testsuite>\n"
}

fn markdown(suite: &str, cases: &[Case]) -> String {
    let valid = cases.iter().filter(|case| case.outcome == Outcome::Valid).count();
    let all = count(cases.len() as u64, "verdict");
    let mut out = format!(
        "### {}: {valid} of {all} valid\n\n| | Verdict | Reason |\n|---|---|---|\n",
        in_markdown(suite)
    );
    for Case { name, outcome, page, .. } in cases {
        let (verdict, reason) = match outcome {
            Outcome::Valid => ("valid", ""),
            Outcome::Invalid(reason) => ("**invalid**", reason.as_str()),
            Outcome::Unknown(reason) => ("unknown", reason.as_str()),
        };
        let page = page.as_ref().filter(|_| *outcome != Outcome::Valid);
        let page = page.map(|page| in_markdown(&format!("; page: {}", page.display()))).unwrap_or_default();
        let reason = in_markdown(&abridged(reason));
        let _ = writeln!(out, "| {} | {verdict} | {reason}{page} |", in_markdown(name));
    }
    out + "\n"
}

/// Escapes text for XML. Characters that XML forbids are removed, and invisible ones are written out.
pub fn in_xml(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\n' | '\t' => out.push(' '),
            control if control.is_control() || matches!(control, '\u{fffe}' | '\u{ffff}') => {}
            other => out.push(other),
        }
    }
    printable(&out).into_owned()
}

/// Escapes text for a cell of a Markdown table. Invisible characters are written out.
fn in_markdown(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '|' | '*' | '_' | '`' | '[' | ']' | '\\' | '~' | '#' | '@' | '!' => out.extend(['\\', letter]),
            control if control.is_control() => out.push(' '),
            other => out.push(other),
        }
    }
    printable(&out).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cases() -> Vec<Case> {
        let case = |name: &str, outcome| Case {
            name: name.to_owned(),
            took: Duration::from_millis(1500),
            outcome,
            page: (name != "a|b").then(|| format!("runs/{name}/report.html").into()),
        };
        vec![
            case("seed 1", Outcome::Valid),
            case("seed 2", Outcome::Invalid("read <3> & \"4\"\u{1b}".to_owned())),
            case("a|b", Outcome::Unknown("no `op`\nwas answered".to_owned())),
        ]
    }

    #[test]
    fn junit_has_a_case_for_each_verdict() {
        assert_eq!(
            junit("runs", &cases()),
            r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="runs" tests="3" failures="1" errors="1">
  <testcase classname="runs" name="seed 1" time="1.500"/>
  <testcase classname="runs" name="seed 2" time="1.500">
    <failure message="read &lt;3&gt; &amp; &quot;4&quot;">page: runs/seed 2/report.html</failure>
  </testcase>
  <testcase classname="runs" name="a|b" time="1.500">
    <error message="no `op` was answered"></error>
  </testcase>
</testsuite>
"#
        );
    }

    #[test]
    fn messages_are_short_and_have_no_invisible_marks() {
        let marks = "a\u{202e}b\u{200f}c\u{200b}d\u{2028}e\u{2066}f\u{e0041}";
        let outcome = Outcome::Invalid(format!("{marks}{}", " T1 before T2;".repeat(100_000)));
        let cases =
            [Case { name: marks.to_owned(), took: Duration::ZERO, outcome, page: Some(marks.into()) }];
        for text in [junit(marks, &cases), markdown(marks, &cases)] {
            assert!(text.len() < 3000 && text.contains("characters are left out"), "{} bytes", text.len());
            assert!(text.replace('…', "").is_ascii() && text.contains(r"a\u202eb\u200fc"), "{text}");
        }
    }

    #[test]
    fn markdown_summary_escapes_text() {
        assert_eq!(
            markdown("runs", &cases()),
            "### runs: 1 of 3 verdicts valid\n\n| | Verdict | Reason |\n|---|---|---|\n| seed 1 | valid |  |\n\
             | seed 2 | **invalid** | read &lt;3> &amp; \"4\" ; page: runs/seed 2/report.html |\n\
             | a\\|b | unknown | no \\`op\\` was answered |\n\n"
        );
    }
}
