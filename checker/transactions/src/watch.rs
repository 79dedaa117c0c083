//! Checks a history while it is being written. The history so far is checked again each time it has grown by a quarter. That
//! takes five times as long as one check at the end.
//!
//! More lines never take an anomaly away, unless a value is read before the line that writes it. That happens in a file that
//! was put together from several clients, so a value that no line has written yet does not end the check. If an earlier line
//! has written the same value, the read is taken to be of that write.

use checker::{Budget, Checker as _, Verdict};
use history::{Line, Pairing, Txn, TxnRead};

use crate::{Check, Kind};

/// After how many lines the first check comes.
const FIRST: usize = 200;
/// How long a check may search before the last line. A hard search must not keep the lines waiting.
const STEPS_PER_LINE: u64 = 1_000;

/// Ends at the first check that finds an anomaly, or when there are no more lines.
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
