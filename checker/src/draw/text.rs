//! Draws a witness for the terminal.
//!
//! Each op is a bar from its invocation to its completion. Only those events get a column, so the diagram
//! shows their order but not the time between them.
//!
//! ```text
//! • process 0 at n1  ├─write 1─┤                           0 to 1
//! • process 1 at n2              ├─write 2─┤               4 to 5
//! → process 0 at n1                          ├─read 1─┤    6 to 7
//! ```

use std::borrow::Cow;
use std::fmt::Write as _;

use checker_core::{Names, Standing, Witness, WitnessOp};
use history::printable;
use rustc_hash::FxHashMap;
use serde_json::Value;

/// The maximum width of a diagram, in characters.
const WIDTH: usize = 100;

/// The maximum number of rows in a diagram. If there are more ops, the diagram prefers the ops that form the
/// contradiction, and then the ops that ended last.
const ROWS: usize = 16;

/// The width and row limits in a summary, which indents the diagram and needs room for text.
const SUMMARY_WIDTH: usize = 98;
const SUMMARY_ROWS: usize = 5;

/// The maximum number of characters for a value drawn inside an op's bar. The next two constants are the
/// limits for a transaction's steps and for a value drawn beside the bar.
const IN_BAR: usize = 24;
const OF_TRANSACTION: usize = 48;
const BESIDE: usize = 10;
/// An op's `result` field is shown in full if it has at most this many characters.
const RESULT: usize = 40;
/// The maximum characters for the name of a node or an op.
const NAME: usize = 24;

/// The number of characters kept at the start and at the end of an abridged sentence.
const SENTENCE_START: usize = 1500;
const SENTENCE_END: usize = 500;

/// Draws the ops of a witness. `→` marks the op with the impossible result, and `•` marks the other ops that
/// the contradiction needs.
pub fn draw(witness: &Witness) -> String {
    let style = Style { names: &Names::default(), note: &lines_of, omitted: 0, max_rows: ROWS, width: WIDTH };
    draw_with(witness, &style)
}

/// Draws a compact diagram of a witness for a terminal summary. `omitted` is the number of ops that the
/// caller has already left out. `note` returns the text at the end of an op's row.
pub(crate) fn small_timeline(
    witness: &Witness,
    omitted: usize,
    names: &Names,
    note: &dyn Fn(&WitnessOp) -> String,
) -> String {
    // Omit the vertical line that marks `witness.since`, because a summary has no caption to explain it.
    let witness = Witness { since: None, ..witness.clone() };
    draw_with(&witness, &Style { names, note, omitted, max_rows: SUMMARY_ROWS, width: SUMMARY_WIDTH })
}

/// The labels and size limits of a diagram.
struct Style<'a> {
    names: &'a Names,
    note: &'a dyn Fn(&WitnessOp) -> String,
    omitted: usize,
    max_rows: usize,
    width: usize,
}

fn draw_with(witness: &Witness, style: &Style<'_>) -> String {
    let mut ops: Vec<&WitnessOp> = witness.ops.iter().collect();
    let left_out = ops.len().saturating_sub(style.max_rows);
    if left_out > 0 {
        ops.sort_by_key(|op| (op.needed, mark(witness, op) == '→', ends(op)));
        ops.drain(..left_out);
        ops.sort_by_key(|op| op.invoked);
    }
    let ways = [(Labels::InBars, 2), (Labels::Beside, 3), (Labels::Beside, 2), (Labels::Beside, 1)];
    let mut ways = ways.into_iter().map(|(labels, gap)| Rows::new(witness, &ops, style, labels, gap));
    let narrow = ways.find(|rows| rows.width() <= style.width);
    let rows = narrow.unwrap_or_else(|| Rows::new(witness, &ops, style, Labels::Beside, 1));
    let mut out = String::new();
    let left_out = left_out + style.omitted;
    if left_out > 0 {
        let _ = writeln!(out, "  … and {left_out} more, which ended earlier");
    }
    for op in &ops {
        out.push_str(&rows.row(witness, op, style));
        out.push('\n');
    }
    out
}

/// Returns the caption that explains the marks in a witness's diagram.
pub fn caption(witness: &Witness) -> String {
    let needed = witness.ops.iter().filter(|op| op.needed).count();
    let irrelevant = witness.irrelevant();
    let has_culprit = witness.culprit().is_some();
    let marks = if has_culprit { "→ and •" } else { "•" };
    match needed {
        0 if has_culprit => {
            "the result marked → cannot be explained; the checker did not determine all ops that contradict it".to_owned()
        }
        0 => {
            let key = witness.key.as_ref().map_or_else(String::new, |key| format!(" of key {key}"));
            format!("these are the last ops{key}; the checker did not determine which of them contradict each other")
        }
        1 if has_culprit => format!("the result marked → cannot be explained{irrelevant}"),
        1 => format!("the result marked • cannot be explained{irrelevant}"),
        2..=ROWS => format!("the {needed} results marked {marks} contradict each other{irrelevant}"),
        _ => format!("the {ROWS} results marked {marks} and {} more contradict each other{irrelevant}", needed - ROWS),
    }
}

fn ends(op: &WitnessOp) -> u64 {
    match op.standing {
        Standing::Open => u64::MAX,
        Standing::Acknowledged | Standing::Failed => op.completed.unwrap_or(u64::MAX),
    }
}

/// The position of the ops' labels.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Labels {
    InBars,
    /// To the left of the bars. Used if labels inside the bars would make the diagram too wide.
    Beside,
}

/// Identifies a column of the diagram, as `(history line, is_op_event)`. The flag is true where an op begins
/// or ends. It is false for the vertical line at [`Witness::since`], which therefore sorts before an op on
/// the same line.
type Line = (u64, bool);

/// The layout of the diagram.
struct Rows {
    labels: Labels,
    /// The width of the text before the bars.
    before: usize,
    /// The width of the text after the bars.
    after: usize,
    columns: FxHashMap<Line, usize>,
    /// The width of all bars together.
    bars: usize,
}

impl Rows {
    fn new(witness: &Witness, ops: &[&WitnessOp], style: &Style<'_>, labels: Labels, gap: usize) -> Rows {
        let length =
            |op: &WitnessOp| if labels == Labels::InBars { in_bar(op).chars().count() + 3 } else { 1 };
        let ended = |op: &&&WitnessOp| ends(op) != u64::MAX;
        let starts = ops.iter().map(|op| (op.invoked, true));
        let stops = ops.iter().filter(ended).map(|op| (ends(op), true));
        let mut lines: Vec<Line> =
            starts.chain(stops).chain(witness.since.map(|line| (line, false))).collect();
        lines.sort_unstable();
        lines.dedup();
        let mut columns: FxHashMap<Line, usize> = FxHashMap::default();
        let mut free = 0;
        for line in lines {
            let ending = ops.iter().find(|op| line == (ends(op), true));
            let after_label = ending.map_or(0, |op| columns[&(op.invoked, true)] + length(op));
            let column = free.max(after_label);
            columns.insert(line, column);
            free = column + gap;
        }
        let tail = |op: &&&WitnessOp| columns[&(op.invoked, true)] + length(op) + 3;
        let tails = ops.iter().filter(|op| ends(op) == u64::MAX);
        let bars = tails.map(|op| tail(&op)).max().unwrap_or(0).max(free);
        let widest = |text: &dyn Fn(&WitnessOp) -> String| {
            ops.iter().map(|op| text(op).chars().count()).max().unwrap_or(0)
        };
        let before = widest(&|op| process_of(witness, op, labels, style.names));
        Rows { labels, before, after: widest(style.note), columns, bars }
    }

    fn width(&self) -> usize {
        self.before + self.bars + self.after + 6
    }

    fn row(&self, witness: &Witness, op: &WitnessOp, style: &Style<'_>) -> String {
        let mut cells = vec![' '; self.bars];
        if let Some(line) = witness.since {
            cells[self.columns[&(line, false)]] = '┆';
        }
        let start = self.columns[&(op.invoked, true)];
        let (stop, fill, cap) = match op.standing {
            Standing::Acknowledged => (self.columns[&(ends(op), true)], '─', '┤'),
            Standing::Failed if op.completed.is_some() => (self.columns[&(ends(op), true)], '╌', '╳'),
            Standing::Failed => (self.bars - 1, '╌', '╳'),
            Standing::Open => (self.bars - 1, '·', '·'),
        };
        cells[start..=stop].fill(fill);
        cells[start] = '├';
        cells[stop] = cap;
        if self.labels == Labels::InBars {
            let label: Vec<char> = in_bar(op).chars().collect();
            if op.standing == Standing::Open {
                cells[start + 1] = '─';
                cells[start + 2 + label.len()] = ' ';
            }
            cells[start + 2..start + 2 + label.len()].copy_from_slice(&label);
        }
        let bar: String = cells.into_iter().collect();
        let process = process_of(witness, op, self.labels, style.names);
        let note = (style.note)(op);
        format!("{} {process:<before$}  {bar}  {note}", mark(witness, op), before = self.before)
    }
}

fn mark(witness: &Witness, op: &WitnessOp) -> char {
    let culprit = witness.culprit().is_some_and(|culprit| culprit.invoked == op.invoked);
    match (culprit, op.needed) {
        (true, _) => '→',
        (false, true) => '•',
        (false, false) => ' ',
    }
}

fn process_of(witness: &Witness, op: &WitnessOp, labels: Labels, names: &Names) -> String {
    let name = witness.name_of(op).map_or_else(String::new, |name| format!("{name}, "));
    let at = op.node.map_or_else(String::new, |node| format!(" at {}", shortened(&names.node(node), NAME)));
    let client = names.client(op.process);
    if labels == Labels::Beside && name.is_empty() {
        format!("{client}{at}: {}", label(op, BESIDE))
    } else {
        format!("{name}{client}{at}")
    }
}

fn lines_of(op: &WitnessOp) -> String {
    match (op.standing, op.completed) {
        (Standing::Acknowledged | Standing::Failed, Some(end)) => format!("{} to {end}", op.invoked),
        _ => format!("{}, open", op.invoked),
    }
}

fn in_bar(op: &WitnessOp) -> String {
    label(op, if op.f == "txn" { OF_TRANSACTION } else { IN_BAR })
}

/// The `f` of an op that has only a free-form description. The op's value and result are strings, which are
/// shown without quotes. The diagnosis recognizes reads and writes by `f`, so it never names an anomaly for
/// these ops.
pub(crate) const UNNAMED: &str = "";

/// Returns the name of an op, or its description if it is [`UNNAMED`].
pub(crate) fn op_name(op: &WitnessOp) -> &str {
    if op.f == UNNAMED { op.value.as_str().unwrap_or_default() } else { &op.f }
}

/// Formats an op, such as "write 7", "cas [1,2] → false", "read nothing" or "r x [… 5], append y 6".
pub(crate) fn label(op: &WitnessOp, max: usize) -> String {
    if let (UNNAMED, Some(description)) = (&*op.f, op.value.as_str()) {
        let parts = [Some(description), op.result.as_ref().and_then(Value::as_str)].into_iter().flatten();
        return parts.map(|part| shortened(part, max.max(RESULT))).collect::<Vec<_>>().join(" → ");
    }
    if let ("txn", Some(steps)) = (&*op.f, op.value.as_array()) {
        return shortened(&steps.iter().map(step).collect::<Vec<String>>().join(", "), max);
    }
    let value = match &op.value {
        Value::Null if op.standing == Standing::Acknowledged && !matches!(&*op.f, "acquire" | "release") => {
            " nothing".to_owned()
        }
        Value::Null => String::new(),
        value => format!(" {}", shortened(&value.to_string(), max)),
    };
    let result = op
        .result
        .as_ref()
        .map_or_else(String::new, |result| format!(" → {}", shortened(&result.to_string(), max.max(RESULT))));
    format!("{}{value}{result}", shortened(&op.f, NAME))
}

/// Formats a step of a transaction. A long list is shortened to its last element.
fn step(step: &Value) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let [f, key, value] = [0, 1, 2].map(|place| &step[place]);
    let value = match value.as_array().map(|list| &list[..]) {
        Some([_, _, .., last]) => format!(" [… {last}]"),
        _ if value.is_null() => String::new(),
        _ => format!(" {value}"),
    };
    format!("{} {}{value}", text(f), text(key))
}

/// Shortens a very long sentence by replacing its middle with the number of omitted characters.
pub fn abridged(sentence: &str) -> Cow<'_, str> {
    let mut places = sentence.char_indices().map(|(place, _)| place);
    let (Some(from), Some(to)) = (places.nth(SENTENCE_START), places.nth_back(SENTENCE_END - 1)) else {
        return Cow::Borrowed(sentence);
    };
    let left_out = sentence[from..to].chars().count();
    let note = format!(" … ({left_out} characters are left out) … ");
    if note.len() >= left_out {
        return Cow::Borrowed(sentence);
    }
    Cow::Owned([&sentence[..from], &note, &sentence[to..]].concat())
}

/// Escapes `text` to fit on one line, and elides its middle if it is longer than `max` characters.
pub(crate) fn shortened(text: &str, max: usize) -> String {
    let text = printable(text);
    let length = text.chars().count();
    if length <= max {
        return text.into_owned();
    }
    let start: String = text.chars().take(max / 3).collect();
    let end: String = text.chars().skip(length - (max - max / 3 - 1)).collect();
    format!("{start}…{end}")
}

#[cfg(test)]
mod tests {
    use history::{NodeId, Process};
    use serde_json::json;

    use super::*;
    use checker_core::By;

    fn op(process: u64, f: &str, value: Value, invoked: u64, completed: Option<u64>) -> WitnessOp {
        WitnessOp {
            process: Process(process),
            node: Some(NodeId(1)),
            f: f.into(),
            value,
            result: None,
            invoked,
            completed,
            standing: if completed.is_some() { Standing::Acknowledged } else { Standing::Open },
            needed: completed.is_some(),
            named: true,
        }
    }

    fn witness(ops: Vec<WitnessOp>, since: Option<u64>) -> Witness {
        let prefix_ends = ops.iter().filter_map(|op| op.completed).max().unwrap_or(0);
        Witness {
            sentence: String::new(),
            key: None,
            by: By { engine: "zones".into(), since: "every value is written once".into() },
            prefix_ends,
            shortest: true,
            ops,
            minimal: true,
            since,
            others: 0,
            states: Vec::new(),
        }
    }

    #[test]
    fn picture_shows_the_order_of_ops() {
        let ops = vec![
            op(0, "write", json!(1), 0, Some(1)),
            op(1, "write", json!(2), 2, None),
            op(2, "read", json!(2), 3, Some(9)),
            op(3, "read", json!(1), 7, Some(12)),
        ];
        assert_eq!(
            draw(&witness(ops, Some(2))),
            "\
• process 0 at n1  ├─write 1─┤ ┆                  0 to 1
  process 1 at n1              ┆ ├─write 2 ·····  2, open
• process 2 at n1              ┆   ├─read 2─┤     3 to 9
→ process 3 at n1              ┆     ├─read 1─┤   7 to 12
"
        );
    }

    /// The marks in the picture of a witness, from top to bottom.
    fn marks(witness: &Witness) -> String {
        draw(witness).chars().filter(|mark| ['→', '•'].contains(mark)).collect()
    }

    #[test]
    fn caption_counts_the_marked_ops() {
        let reads =
            |count| (0..count).map(|at| op(at, "read", json!(at), 2 * at, Some(2 * at + 1))).collect();
        let three = witness(reads(3), None);
        assert_eq!(marks(&three), "••→");
        assert_eq!(caption(&three), "the 3 results marked → and • contradict each other");

        let mut last_is_not_needed = three.clone();
        last_is_not_needed.ops[2].needed = false;
        assert_eq!(marks(&last_is_not_needed), "••");
        assert_eq!(caption(&last_is_not_needed), "the 2 results marked • contradict each other");

        let mut without_culprit = Witness { shortest: false, minimal: false, ..three };
        without_culprit.ops.iter_mut().for_each(|op| op.named = false);
        assert_eq!(marks(&without_culprit), "•••");
        assert_eq!(caption(&without_culprit), "the 3 results marked • contradict each other");

        let too_many = witness(reads(20), None);
        assert_eq!(marks(&too_many).chars().count(), 16);
        assert_eq!(caption(&too_many), "the 16 results marked → and • and 4 more contradict each other");
    }

    #[test]
    fn transaction_is_described_by_its_steps() {
        let steps = json!([["r", "x", [1, 2, 3]], ["append", 9, 4], ["r", "y", null], ["r", "z", [5]]]);
        assert_eq!(label(&op(0, "txn", steps, 0, Some(1)), 80), "r x [… 3], append 9 4, r y, r z [5]");
    }

    #[test]
    fn names_and_keys_take_one_short_row() {
        let mut steps = op(0, "txn", json!([["r", "a\nb", null], ["w", "\u{202e}", "\u{9b}"]]), 0, Some(1));
        steps.node = NodeId::named(&"n\n".repeat(1000));
        let picture = draw(&witness(vec![steps], None));
        assert!(picture.contains(r#"r a\u000ab, w \u202e "\u009b""#), "{picture}");
        assert!(picture.lines().count() == 1 && picture.chars().count() <= WIDTH + 1, "{picture}");
    }

    #[test]
    fn long_sentence_says_how_much_is_left_out() {
        let (start, end) = ("ä".repeat(SENTENCE_START), "z".repeat(SENTENCE_END));
        let with_middle = |length| format!("{start}{}{end}", "é".repeat(length));
        assert_eq!(abridged(&with_middle(9000)), format!("{start} … (9000 characters are left out) … {end}"));
        for length in [0, 1, 30] {
            assert_eq!(abridged(&with_middle(length)), with_middle(length));
        }
    }

    #[test]
    fn picture_keeps_within_its_limits() {
        for count in 1..=80 {
            let value = |op: u64| json!("x".repeat(usize::try_from(op).unwrap() % 40));
            let ops = (0..count).map(|at| {
                let mut shown = op(at, "append", value(at), 1_000_000 + 3 * at, Some(1_000_002 + 4 * at));
                if at % 5 == 3 {
                    shown.standing = Standing::Failed;
                }
                shown
            });
            let picture = draw(&witness(ops.collect(), None));
            let widest = picture.lines().map(|line| line.chars().count()).max().unwrap();
            assert!(widest <= WIDTH, "{widest} columns for {count} ops:\n{picture}");
            assert!(picture.lines().count() <= ROWS + 1);
        }
    }
}
