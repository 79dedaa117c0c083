//! Checks a history while it is being written. The whole history is rechecked each time it grows by a
//! quarter, which in total costs five times as much as a single check at the end.
//!
//! Later lines never remove an anomaly, unless a read appears before the write that it observed. That can
//! happen in a file merged from several clients, so a read of an unwritten value does not stop the check. If
//! an earlier line wrote the same value, the read is attributed to that write.

use checker::{Budget, Checker as _, Verdict};
use history::{Line, Pairing, Txn, TxnRead};

use crate::{Check, Kind};

/// The number of lines before the first check.
const FIRST: usize = 200;
/// The search budget of an intermediate check, so that a hard search cannot stall the input.
const STEPS_PER_LINE: u64 = 1_000;

/// Consumes lines until a check finds an anomaly or the input ends.
pub(crate) fn watch(
    checker: &Check,
    lines: &mut dyn Iterator<Item = Line<Txn, TxnRead>>,
    budget: &Budget,
    checked: &mut dyn FnMut(u64),
) -> (Verdict, Vec<String>) {
    let (mut pairing, mut since, mut count, mut due) = (Pairing::default(), Vec::new(), 0, FIRST);
    for line in lines {
        since.push(match &line {
            Line::Client(seen) => seen.index,
            Line::Nemesis(op) => op.index,
        });
        pairing.push(line);
        count += 1;
        if count >= due {
            let history = pairing.clone().finish();
            let found = checker.find(&history, &Budget { steps: STEPS_PER_LINE * count as u64, ..*budget });
            if matches!(found.verdict, Verdict::Invalid { .. }) && !found.anomalies.contains(&Kind::Unwritten)
            {
                let remarks = checker.remarks(&history, &found);
                return (found.verdict, remarks);
            }
            since.drain(..).for_each(&mut *checked);
            due = count + count / 4;
        }
    }
    let found = checker.check_with_remarks(&pairing.finish(), budget);
    since.into_iter().for_each(checked);
    found
}

#[cfg(test)]
mod tests {
    use history::{Key, Kind, MicroOp, Observation, Process, Seen};

    use super::*;
    use crate::Isolation;

    #[test]
    fn watch_ends_soon_after_the_first_anomaly() {
        let key = || Key::new("x");
        // Each transaction appends a number and reads the list, which has lost the second number.
        let lines = (0..100_000_u32).map(|index| {
            let number = i64::from(index / 2);
            let txn = Txn(vec![MicroOp::Append(key(), number), MicroOp::Read(key())]);
            let list = (number.saturating_sub(2).max(0)..=number).filter(|one| *one != 1).collect();
            let kind =
                if index % 2 == 0 { Kind::Invoke(txn) } else { Kind::Ok(TxnRead(vec![Seen::List(list)])) };
            let (index, time) = (index.into(), index.into());
            Line::Client(Observation { index, time, process: Process(0), node: None, key: None, kind })
        });
        let (mut taken, mut last) = (0, 0);
        let mut lines = lines.inspect(|_| taken += 1);
        let checker = Check::new(Isolation::Serializable);
        let (verdict, remarks) = watch(&checker, &mut lines, &Budget::default(), &mut |index| last = index);
        assert!(matches!(verdict, Verdict::Invalid { .. }), "{verdict:?}");
        assert_eq!((taken, last), (FIRST, 0));
        assert!(remarks[0].starts_with("anomalies: "), "{remarks:?}");
    }
}
