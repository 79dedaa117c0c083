//! Checks a history while it is being written. The whole history is rechecked each time it grows by a
//! quarter, which in total costs five times as much as a single check at the end.
//!
//! The check stops at the first anomaly, because later lines can't remove it, unless a read appears before
//! the write that it observed. That can happen in a file merged from several clients, so a read of an
//! unwritten value does not stop the check. If an earlier line wrote the same value, the read is attributed
//! to that write.

use checker_core::{Assessment, Budget, Checker as _, Verdict};
use history::{Line, Pairing, Txn, TxnRead};

use crate::{Check, Kind};

/// The number of lines before the first check.
const FIRST: usize = 200;
/// The search steps per history line that an intermediate check may use, so that a hard search can't stall
/// the reading of new lines.
const STEPS_PER_LINE: u64 = 1_000;

/// Consumes lines until a check finds an anomaly or the input ends.
pub(crate) fn watch(
    checker: &Check,
    lines: &mut dyn Iterator<Item = Line<Txn, TxnRead>>,
    budget: &Budget,
    checked: &mut dyn FnMut(u64),
) -> Assessment {
    let mut pairing = Pairing::default();
    let mut since = Vec::new();
    let mut count = 0;
    let mut due = FIRST;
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
                return Assessment::new(found.verdict, remarks);
            }
            since.drain(..).for_each(&mut *checked);
            due = count + count / 4;
        }
    }
    let found = checker.assess(&pairing.finish(), budget);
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
        // Transaction `n` appends `n`, and its read returns at most the last three numbers and never 1. The
        // history is therefore invalid from the second transaction on.
        let lines = (0..100_000_u32).map(|index| {
            let number = i64::from(index / 2);
            let txn = Txn(vec![MicroOp::Append(key(), number), MicroOp::Read(key())]);
            let list = (number.saturating_sub(2).max(0)..=number).filter(|one| *one != 1).collect();
            let kind =
                if index % 2 == 0 { Kind::Invoke(txn) } else { Kind::Ok(TxnRead(vec![Seen::List(list)])) };
            let (index, time) = (index.into(), index.into());
            Line::Client(Observation { index, time, process: Process(0), node: None, key: None, kind })
        });
        let mut taken = 0;
        let mut last = 0;
        let mut lines = lines.inspect(|_| taken += 1);
        let checker = Check::new(Isolation::Serializable);
        let Assessment { verdict, remarks, .. } =
            watch(&checker, &mut lines, &Budget::default(), &mut |index| last = index);
        assert!(matches!(verdict, Verdict::Invalid { .. }), "{verdict:?}");
        assert_eq!((taken, last), (FIRST, 0));
        assert!(remarks[0].starts_with("anomalies: "), "{remarks:?}");
    }
}
