//! The summary printed after a suite's results table. All search methods share it.

use engine::Verdict;
use frontend::TerminalSummary;
use frontend::flags::count;

/// The result of searching for bugs, and of the control test without a bug.
pub(super) struct Tally {
    pub(super) verdict: Verdict,
    pub(super) found: usize,
    pub(super) searched: usize,
    /// The size of the control test, such as `20 runs`. None if it was skipped.
    pub(super) control: Option<String>,
    /// A description of the control test's failure, or `None` if it didn't fail.
    pub(super) false_alarm: Option<String>,
    /// Why the verdict is unknown.
    pub(super) doubts: Vec<String>,
    /// The command that reproduces the false alarm. Without a false alarm, a suite in the simulator gives the
    /// command that searches longer for the first missed bug.
    pub(super) command: Option<String>,
}

impl Tally {
    pub(super) fn summary(&self) -> TerminalSummary {
        let mut out = TerminalSummary::new(self.verdict);
        let found = format!("found {} of {}", self.found, count(self.searched as u64, "known bug"));
        if let Some(false_alarm) = &self.false_alarm {
            out.section(self.verdict, "the control test failed, although no bug was enabled");
            out.sentence(false_alarm);
            self.command.iter().for_each(|command| out.command("repeat", command));
            return out;
        }

        out.section(self.verdict, if self.searched > 0 { &found } else { "searched for no bugs" });
        match &self.control {
            Some(size) => out.field("control", format_args!("no failure in {size} without a bug")),
            None => out.field("not tested", "the code without a bug"),
        }
        self.doubts.iter().for_each(|doubt| out.sentence(doubt));
        if self.found < self.searched {
            out.field("hint", "raise --budget, or try a different --method");
            self.command.iter().for_each(|command| out.command("search longer", command));
        }
        out
    }
}
