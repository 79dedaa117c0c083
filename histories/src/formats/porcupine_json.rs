//! Exports a history as JSON for Porcupine, a checker in Go.
//!
//! ```text
//! [
//! {"ClientId":0,"Input":{"f":"write","key":"x","value":3},"Call":102,"Output":{"value":3},"Return":231},
//! {"ClientId":1,"Input":{"f":"read","key":"x","value":null},"Call":198,"Output":null,"Return":602}
//! ]
//! ```
//!
//! The names are those of Porcupine's struct `Operation`, so Go's `json.Unmarshal` can fill a
//! `[]porcupine.Operation`.
//!
//! - **A null `Output`** means that the outcome is unknown. The op returns after the history ends, so it may
//!   take effect at any time, or too late for any other op to observe. A model must accept any result.
//! - **Failed ops are omitted** because they did not happen.
//! - **Timestamps** are in nanoseconds. Ties are broken by moving the later line to the next nanosecond,
//!   because Porcupine would otherwise treat ops as concurrent that the line order shows to be sequential.
//! - Nemesis lines are omitted.

use std::io;

use serde_json::{Map, Value, json};

use crate::attempt::{Attempt, History};
use crate::observation::Outcome;
use crate::ops::{Completion, Invocation, Operation};

/// Writes the history as a JSON array of operations.
pub fn write_porcupine<O: Operation>(
    out: &mut impl io::Write,
    history: &History<O, O::Ret>,
) -> io::Result<()> {
    let times = Times::from_history(history);
    let mut apart = "[\n";
    for attempt in history.attempts.iter().filter(|attempt| !attempt.failed()) {
        write!(out, "{apart}{}", operation(attempt, &times))?;
        apart = ",\n";
    }
    out.write_all(if apart == "[\n" { b"[]\n" } else { b"\n]\n" })
}

fn operation<O: Operation>(attempt: &Attempt<O, O::Ret>, times: &Times) -> Value {
    let Invocation { f, value } = attempt.op.invocation();
    let mut input = Map::new();
    input.insert("f".to_owned(), f.into());
    if let Some(key) = &attempt.key {
        input.insert("key".to_owned(), key.as_str().into());
    }
    input.insert("value".to_owned(), value);
    let (output, end) = match (&attempt.outcome, attempt.completed) {
        (Outcome::Ok(ret), Some(at)) => {
            let Completion { value, result } = attempt.op.completion(ret);
            let mut output = Map::from_iter([("value".to_owned(), value)]);
            output.extend(result.map(|result| ("result".to_owned(), result)));
            (Value::Object(output), times.of_line(at.index))
        }
        _ => (Value::Null, times.end),
    };
    let call = times.of_line(attempt.invoked.index);
    json!({ "ClientId": attempt.process.0, "Input": input, "Call": call, "Output": output, "Return": end })
}

/// A unique time for each line that begins or ends an op.
struct Times {
    /// (index, time) pairs, sorted by index.
    lines: Vec<(u64, u64)>,
    /// A timestamp after the last line.
    end: u64,
}

impl Times {
    fn from_history<Op, Ret>(history: &History<Op, Ret>) -> Times {
        let attempts = history.attempts.iter();
        let moments = attempts.flat_map(|attempt| std::iter::once(attempt.invoked).chain(attempt.completed));
        let mut lines: Vec<(u64, u64)> = moments.map(|at| (at.index, at.time)).collect();
        lines.sort_unstable();
        let mut next = 0;
        for (_, time) in &mut lines {
            *time = next.max(*time);
            next = time.saturating_add(1);
        }
        Times { lines, end: next }
    }

    fn of_line(&self, index: u64) -> u64 {
        let place = self.lines.binary_search_by_key(&index, |(line, _)| *line);
        self.lines[place.expect("the lines of all ops are included")].1
    }
}
