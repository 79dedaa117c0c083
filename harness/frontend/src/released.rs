//! Adapters that only programs written against an earlier release need (`docs/contributing/compatibility.md`).

use engine::Verdict;

use crate::exit::Exit;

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
