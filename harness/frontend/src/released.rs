//! Methods that are kept only so that code written against earlier releases still compiles. See
//! `docs/contributing/compatibility.md`.

use engine::Verdict;

use crate::exit::Exit;
use crate::flags::quote;
use crate::render::Lines;
use crate::series::Summary;

#[doc(hidden)]
impl Exit {
    /// The exit code of a verdict that is given as a word.
    pub fn of_verdict(word: &str) -> Exit {
        Verdict::of_word(word).into()
    }

    /// The verdict of an exit code, as a word.
    pub fn verdict(self) -> &'static str {
        let verdict = match self {
            Exit::Valid => Verdict::Valid,
            Exit::Invalid => Verdict::Invalid,
            Exit::Unknown | Exit::Wrong | Exit::Broken => Verdict::Unknown,
        };
        verdict.word()
    }
}

#[doc(hidden)]
impl Summary {
    /// Returns the coverage summary and the verdict line.
    pub fn last_lines(&self) -> String {
        let mut out = Lines::default();
        out.add_coverage(&self.totals().coverage, self.verdict());
        out.add(format_args!("verdict: {}", self.verdict()));
        out.to_string()
    }

    /// The line that names the HTML report. It is empty if there is none.
    pub fn page_line(&self) -> String {
        let mut out = Lines::default();
        if let Some(path) = self.page_path() {
            out.add_whole(format_args!("all runs: {}", quote(&path.to_string_lossy())));
        }
        out.to_string()
    }
}
