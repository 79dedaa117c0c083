//! Finds the beginning and the end of each fault in a history that another tool has recorded.
//!
//! Jepsen's histories don't say which nemesis op ends which fault, so we go by the usual names. For example,
//! `stop-partition` ends `start-partition`, `resume` ends `pause`, and `start` ends `kill`. An op with no
//! matching heal counts as a brief event, unless its name implies a lasting fault, as `kill` does.

use history::NemesisOp;
use serde_json::Value;

use super::FaultInterval;
use crate::proof;

/// Verbs that end a fault with a matching subject: `reset-clock` ends `bump-clock`.
const HEALS: [&str; 8] = ["stop", "heal", "recover", "end", "reset", "restore", "repair", "fix"];
/// The verbs among [`HEALS`] that can also end any fault that has no matching heal in the history. For
/// example, `heal` ends `isolate-leader`.
const HEALS_ALL: [&str; 3] = ["stop", "heal", "recover"];
const KILLS: [&str; 4] = ["kill", "crash", "shutdown", "stop"];
/// Verbs that end only certain faults, each with the verbs of those faults.
const OPPOSITES: [(&str, &[&str]); 10] = [
    ("start", &KILLS),
    ("restart", &KILLS),
    ("revive", &KILLS),
    ("resume", &["pause", "suspend"]),
    ("unpause", &["pause"]),
    ("thaw", &["freeze"]),
    ("reconnect", &["disconnect", "isolate", "partition"]),
    ("join", &["leave"]),
    ("fast", &["slow", "flaky"]),
    ("enable", &["disable"]),
];
/// Words that mark a fault as lasting until it is healed, as in `kill-leader`.
const LASTING: [&str; 7] = ["start", "stop", "kill", "crash", "pause", "partition", "isolate"];
/// Nouns that refer to a server process, as in `stop-node`. With these nouns, `stop` is the fault and `start`
/// heals it.
const PROCESSES: [&str; 8] = ["node", "nodes", "server", "service", "process", "db", "leader", "primary"];

/// A nemesis op, with the line that invokes it and the line that completes it. They may be the same line.
struct Action<'a> {
    first: &'a NemesisOp,
    last: &'a NemesisOp,
    name: Name<'a>,
}

/// The name of a nemesis op, such as `start-partition`, split into `start` and `partition`.
#[derive(Clone, PartialEq, Eq)]
struct Name<'a> {
    verb: &'a str,
    subject: Vec<&'a str>,
}

impl<'a> Name<'a> {
    fn parse(f: &'a str) -> Name<'a> {
        // Split off numbers as separate words, so that `start2` and `stop2` have the same subject.
        let words = f.split(|letter: char| !letter.is_alphanumeric()).flat_map(|word| {
            <[&str; 2]>::from(word.split_at(word.find(|letter: char| letter.is_numeric()).unwrap_or(0)))
        });
        let mut subject: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let is_switch = |word: &&str| HEALS.contains(word) || OPPOSITES.iter().any(|(verb, _)| verb == word);
        let is_fault = |word: &&str| OPPOSITES.iter().any(|(_, faults)| faults.contains(word));
        let position = subject.iter().position(is_switch).or_else(|| subject.iter().position(is_fault));
        let verb = if subject.is_empty() { "" } else { subject.remove(position.unwrap_or(0)) };
        Name { verb, subject }
    }

    fn has_word(&self, word: &str) -> bool {
        self.verb == word || self.subject.contains(&word)
    }

    /// True if `self` is the name of a heal that matches `fault`, as `stop-partition` matches
    /// `start-partition`.
    fn ends(&self, fault: &Name<'_>) -> bool {
        let has_subject = self.subject.iter().all(|word| *word == "all" || fault.has_word(word));
        match OPPOSITES.iter().find(|(verb, _)| *verb == self.verb) {
            Some((_, verbs)) => {
                verbs.contains(&fault.verb)
                    && (has_subject || fault.subject.is_empty() || self.names_process())
            }
            None if self.subject.is_empty() => fault.verb == "start" && fault.subject.is_empty(),
            None => has_subject,
        }
    }

    fn names_process(&self) -> bool {
        matches!(self.subject[..], [word] if PROCESSES.contains(&word))
    }
}

/// The distinct names in a history, divided into faults and heals.
struct Vocabulary<'a> {
    faults: Vec<Name<'a>>,
    heals: Vec<Name<'a>>,
}

impl<'a> Vocabulary<'a> {
    fn new(actions: &[Action<'a>]) -> Vocabulary<'a> {
        let mut distinct: Vec<&Action<'a>> = Vec::new();
        for action in actions {
            if distinct.iter().all(|known| known.name != action.name) {
                distinct.push(action);
            }
        }
        let has = |verb: &str, subject: &[&str]| {
            distinct.iter().any(|known| known.name.verb == verb && known.name.subject == subject)
        };
        let has_kills = distinct.iter().any(|known| KILLS.contains(&known.name.verb));

        // `start` usually begins a fault and `stop` ends it, but not if they start and stop nodes.
        let starts_nodes = |name: &Name<'_>| {
            let is_killed = has("kill", &name.subject) || has("crash", &name.subject);
            name.names_process() || (is_killed && !(name.subject.is_empty() && has("stop", &[])))
        };
        let mut vocabulary = Vocabulary { faults: Vec::new(), heals: Vec::new() };
        for Action { name, first, .. } in &distinct {
            let is_heal = match name.verb {
                // A bare `start` of all nodes is a heal too. Jepsen ends a test with it, even if no node was
                // killed.
                "start" => starts_nodes(name) || (name.subject.is_empty() && first.value == "all"),
                "stop" => !starts_nodes(name),
                "restart" => has_kills,
                verb => HEALS.contains(&verb) || OPPOSITES.iter().any(|(heal, _)| *heal == verb),
            };
            if is_heal { &mut vocabulary.heals } else { &mut vocabulary.faults }.push(name.clone());
        }
        vocabulary
    }

    /// True if `heal` ends `fault`. Either their names match, or `heal` has a generic verb such as `recover`
    /// and neither name matches any other name in the history.
    fn ends(&self, heal: &Name<'_>, fault: &Name<'_>) -> bool {
        let is_general =
            || HEALS_ALL.contains(&heal.verb) && !self.faults.iter().any(|other| heal.ends(other));
        heal.ends(fault) || (is_general() && !self.heals.iter().any(|other| other.ends(fault)))
    }

    fn lasts(&self, action: &Action<'_>) -> bool {
        LASTING.iter().any(|word| action.name.has_word(word))
            || self.heals.iter().any(|heal| self.ends(heal, &action.name))
            || proof::fault(action.first).is_some()
    }
}

/// Returns the faults, ordered by start.
pub(super) fn intervals<'a>(lines: &[&'a NemesisOp]) -> Vec<FaultInterval<'a>> {
    let mut actions = actions(lines);
    // Drop ops such as `check-clock-offsets`, which inject no fault.
    actions.retain(|action| action.name.verb != "check");
    let vocabulary = Vocabulary::new(&actions);

    let mut intervals: Vec<FaultInterval<'a>> = Vec::new();
    let mut active: Vec<(usize, &Action<'_>)> = Vec::new();
    for action in &actions {
        if vocabulary.heals.contains(&action.name) {
            // If the heal has the same target as an active fault, it ends only the faults on that target. For
            // example, restarting n1 doesn't end the kill of n2.
            let is_ended = |fault: &Action<'_>| vocabulary.ends(&action.name, &fault.name);
            let has_target =
                |fault: &Action<'_>| !is_nil(&fault.first.value) && fault.first.value == action.first.value;
            let is_for_all = action.first.value == "all";
            let is_targeted =
                !is_for_all && active.iter().any(|(_, fault)| is_ended(fault) && has_target(fault));
            for (interval, _) in
                active.extract_if(.., |(_, fault)| is_ended(fault) && (!is_targeted || has_target(fault)))
            {
                intervals[interval].end_at(action.last);
            }
            continue;
        }

        // Jepsen's invocation often has no value, and then the completion says what happened.
        let values = [&action.first.value, &action.last.value];
        let on = values.into_iter().find(|value| !is_nil(value)).cloned().unwrap_or_default();
        let mut interval = FaultInterval::new(action.first, on);
        interval.error = action.last.error.as_deref();
        if vocabulary.lasts(action) {
            active.push((intervals.len(), action));
        } else {
            interval.end_at(action.last);
            // A restart undoes itself. Any other op, such as `bump-clock`, may still be in effect.
            interval.is_healed = action.name.verb == "restart";
        }
        intervals.push(interval);
    }
    intervals
}

/// Groups lines into ops. Jepsen writes two lines for each op, but other recorders may write only one.
fn actions<'a>(lines: &[&'a NemesisOp]) -> Vec<Action<'a>> {
    let are_paired = lines.as_chunks::<2>().0.iter().all(|pair| pair[0].f == pair[1].f) && lines.len() > 2;
    let mut actions: Vec<Action<'a>> = Vec::new();
    for &line in lines {
        let incomplete =
            actions.last_mut().filter(|op| op.first.index == op.last.index && op.first.f == line.f);
        match incomplete {
            Some(op) if are_paired || completes(&line.value, &op.first.value) => {
                op.last = line;
            }
            _ => actions.push(Action { first: line, last: line, name: Name::parse(&line.f) }),
        }
    }
    actions
}

/// True if the value of a completion repeats everything in the value of an invocation. It may add results.
fn completes(completion: &Value, invocation: &Value) -> bool {
    match invocation {
        Value::Object(fields) => fields.iter().all(|(name, value)| completion.get(name) == Some(value)),
        _ => is_nil(invocation) || invocation == completion,
    }
}

/// True if a nemesis op has no value. Jepsen's text logs from 2014 give that as the string `nil`.
fn is_nil(value: &Value) -> bool {
    value.is_null() || value == "nil"
}

#[cfg(test)]
mod tests {
    use history::NemesisOp;
    use serde_json::{Value, json};

    use crate::scan::fault_intervals;

    /// Describes the faults of these ops, with the positions of the ops that begin and end them. Each op is
    /// `F` or `F=VALUE`, and is written `copies` times.
    fn described(ops: &str, copies: u64) -> String {
        let mut lines = Vec::new();
        for (op, time) in ops.split(' ').zip(0..) {
            let (f, value) = op.split_once('=').map_or((op, Value::Null), |(f, value)| (f, value.into()));
            for copy in 0..copies {
                let value = if copy == 0 { value.clone() } else { "done".into() };
                lines.push(NemesisOp {
                    index: time * copies + copy,
                    time,
                    f: f.to_owned(),
                    value,
                    error: None,
                });
            }
        }
        let described = fault_intervals(&lines).into_iter().map(|fault| {
            let end = fault.ended.map_or_default(|end| end.to_string());
            format!("{} {}..{end}", fault.f, fault.began)
        });
        described.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn completion_that_adds_a_result_is_not_another_fault() {
        let line = |index, value| NemesisOp { index, time: index, f: "kill".to_owned(), value, error: None };
        let count = |second| fault_intervals(&[line(0, json!({ "node": 1 })), line(1, second)]).len();
        assert_eq!(count(json!({ "node": 1, "pid": 70 })), 1);
        assert_eq!(count(json!({ "node": 2, "pid": 70 })), 2);
    }

    #[test]
    fn faults_end_with_their_counterparts() {
        for (ops, expected) in [
            ("start stop start stop start", "start 0..1, start 2..3, start 4.."),
            ("stop-partition start-partition=one stop-partition", "start-partition 1..2"),
            ("partition-start kill-start partition-stop", "partition-start 0..2, kill-start 1.."),
            ("kill=one pause=all kill=all start=all resume=all", "kill 0..3, pause 1..4, kill 2..3"),
            ("pause=one resume=all start=all", "pause 0..1"),
            ("kill start restart stop", "kill 0..2, start 1..3"),
            ("kill-pd stop-kv kill-kv start-kv start-pd", "kill-pd 0..4, stop-kv 1..3, kill-kv 2..3"),
            ("stop-node start-node", "stop-node 0..1"),
            ("start1 start2 stop1 stop2", "start1 0..2, start2 1..3"),
            ("bump-clock check-clock-offsets strobe-clock reset-clock", "bump-clock 0..3, strobe-clock 2..3"),
            ("isolate-leader pause heal resume", "isolate-leader 0..2, pause 1..3"),
            ("partition=n1 heal-partition", "partition 0..1"),
            ("kill=n1 pause kill=n2 restart=n1", "kill 0..3, pause 1.., kill 2.."),
            ("compact restart start-partition", "compact 0..0, restart 1..1, start-partition 2.."),
        ] {
            for copies in [1, 2] {
                assert_eq!(described(ops, copies), expected, "{ops}, with {copies} lines for each op");
            }
        }
    }
}
