//! Tests verdicts and explanations on small bank histories, and compares the checker with the WGL search.

use proptest::prelude::*;

use super::*;
use crate::interface::{Budget, Checker};
use crate::testing::random::{Subject, agrees_with_plain_search, history, steps, verdict_of};
use crate::verdict::Verdict;

const SMALL: Bank = Bank { accounts: 3, opening: 2, overdraft: false };

/// A reference implementation of a bank, which shares no code with the model under test.
struct Reference;

impl Subject for Reference {
    type Op = Op;
    type State = [i64; 3];

    fn effect(&self, moved: &mut [i64; 3], op: &Op) -> Ret {
        match *op {
            Op::Transfer { from, to, amount } => {
                let (from, to, amount) = (usize::from(from), usize::from(to), i64::from(amount));
                let enough = 2 + moved[from] >= amount;
                if enough {
                    moved[from] -= amount;
                    moved[to] += amount;
                }
                Ret::Moved(enough)
            }
            Op::Read => Ret::Balances(moved.map(|moved| 2 + moved).into()),
        }
    }

    /// Corrupts a result: swaps two balances, increments a balance, or inverts the result of a transfer.
    fn lie(&self, ret: Ret, number: u64) -> Ret {
        match ret {
            Ret::Moved(moved) => Ret::Moved(!moved),
            Ret::Balances(mut balances) => {
                let all = Arc::make_mut(&mut balances);
                if number == 0 {
                    all[0] += 1;
                } else {
                    all.swap(0, 1);
                }
                Ret::Balances(balances)
            }
        }
    }
}

#[test]
fn search_and_rule_agree_with_plain_search() {
    let transfer = (0_u16..3, 0_u16..3, 0_u32..3);
    let transfer = transfer.prop_map(|(from, to, amount)| Op::Transfer { from, to, amount });
    agrees_with_plain_search(&|| bank(SMALL), &Reference, steps(prop_oneof![transfer, Just(Op::Read)]));
}

fn check_lines(lines: &str) -> String {
    verdict_of(&bank(SMALL), &history::<Op>(lines))
}

/// Process 0 moves 2 from account 0 to account 1, and then process 1 reads these balances.
fn after_a_transfer(balances: &str) -> String {
    let transfer = r#"{"from":0,"to":1,"amount":2}"#;
    check_lines(&format!("0 transfer {transfer}\n0 ! null = true\n1 read\n1 ! {balances}"))
}

#[test]
fn total_never_changes() {
    assert_eq!(after_a_transfer("[0,4,2]"), "valid");
    assert_eq!(
        after_a_transfer("[2,4,2]"),
        "process 1 read [2, 4, 2] (index 3): 8 in all, but transfers do not change the total, which was \
         6; the last one acknowledged: process 0's transfer of 2 from 0 to 1 (index 1)"
    );
    assert_eq!(
        after_a_transfer("[-2,6,2]"),
        "process 1 read [-2, 6, 2] (index 3): -2 in account 0, but no transfer may overdraw an account; \
         the last one acknowledged: process 0's transfer of 2 from 0 to 1 (index 1)"
    );
    assert!(after_a_transfer("[6]").contains("1 accounts, but there are 3"));
}

#[test]
fn old_balances_with_the_right_total_are_found() {
    assert_eq!(
        after_a_transfer("[2,2,2]"),
        "process 1 read [2, 2, 2] (index 3), but process 0's transfer of 2 from 0 to 1 (index 1) was \
         acknowledged, and no order explains both"
    );
}

/// The first read of an unknown bank determines its balances, and later reads must be consistent with it.
#[test]
fn unknown_bank_learns_balances_from_first_read() {
    let check_lines = |lines: &str| verdict_of(&bank(Bank::UNKNOWN), &history::<Op>(lines));
    let transfer = r#"{"from":0,"to":1,"amount":3}"#;
    let first = format!("0 transfer {transfer}\n0 ! null\n1 read\n1 ! {{\"0\":7,\"1\":13,\"3\":10}}");
    assert_eq!(check_lines(&first), "valid");
    assert_eq!(check_lines(&format!("{first}\n2 read\n2 ! [7,13,0,10,0]")), "valid");
    assert_eq!(check_lines(&format!("{first}\n2 transfer {transfer}\n2 read\n2 ! [4,16,0,10]")), "valid");
    assert_eq!(
        check_lines(&format!("{first}\n2 read\n2 ! [7,13,1,10]")),
        "process 2 read [7, 13, 1, 10] (index 5): 31 in all, but process 1 read [7, 13, 0, 10] (index 3): 30 \
         in all, and transfers do not change the total"
    );
    assert_eq!(
        check_lines(&format!("{first}\n2 read\n2 ! [10,10,0,10]")),
        "process 2 read [10, 10, 0, 10] (index 5), but process 1 read [7, 13, 0, 10] (index 3), and no order \
         explains both"
    );
    // The read implies that account 0 opened with 3, so the first transfer of 5 would have overdrawn it.
    let poor = check_lines(
        "0 transfer {\"from\":0,\"to\":1,\"amount\":5}\n0 ! null\n0 transfer \
                     {\"from\":1,\"to\":0,\"amount\":5}\n0 ! null\n1 read\n1 ! [3,9]",
    );
    assert!(poor.starts_with("process 1 read [3, 9]"), "{poor}");
}

/// The checker doesn't know the opening balances of the bank that generates these histories.
#[test]
fn unknown_bank_agrees_with_plain_search() {
    let transfer = (0_u16..3, 0_u16..3, 0_u32..3);
    let transfer = transfer.prop_map(|(from, to, amount)| Op::Transfer { from, to, amount });
    agrees_with_plain_search(
        &|| bank(Bank::UNKNOWN),
        &Reference,
        steps(prop_oneof![transfer, Just(Op::Read)]),
    );
}

/// A stale read after hundreds of transfers is reduced to a contradiction among a few ops.
#[test]
fn contradiction_among_many_ops_is_reduced() {
    let (there, back) = (r#"{"from":0,"to":1,"amount":1}"#, r#"{"from":1,"to":0,"amount":1}"#);
    let round = format!("0 transfer {there}\n0 ! null\n1 read\n1 ! [1,3,2]\n0 transfer {back}\n0 ! null\n");
    let lines = format!("{}0 transfer {there}\n0 ! null\n1 read\n1 ! [2,2,2]", round.repeat(200));
    let Verdict::Invalid { witness } = bank(SMALL).check(&history::<Op>(&lines), &Budget::default()) else {
        panic!("the history lacks an acknowledged transfer");
    };
    let needed = witness.ops.iter().filter(|op| op.needed).count();
    assert!((2..=6).contains(&needed) && witness.minimal, "{needed}: {}", witness.sentence);
}

#[test]
fn contradiction_of_many_ops_is_explained_by_states() {
    let generous = bank(Bank { overdraft: true, ..SMALL });
    let transfers = "0 transfer {\"from\":0,\"to\":1,\"amount\":1}\n0 ! null = true\n".repeat(6);
    let check_lines =
        |balances| verdict_of(&generous, &history::<Op>(&format!("{transfers}1 read\n1 ! {balances}")));
    assert_eq!(check_lines("[-4,8,2]"), "valid");
    assert_eq!(
        check_lines("[-3,7,2]"),
        "process 1 read [-3, 7, 2] (index 13), but after all ops acknowledged before, the state can only be \
         [-4, 8, 2]; last known before: process 0's transfer of 1 from 0 to 1 (index 11) was acknowledged"
    );
}

#[test]
fn rejected_transfer_is_checked() {
    let asked = |amount: u32, result: bool| {
        let transfer = format!(r#"{{"from":0,"to":1,"amount":{amount}}}"#);
        check_lines(&format!("0 transfer {transfer}\n0 ! null = {result}"))
    };
    assert_eq!(asked(3, false), "valid");
    assert_eq!(
        asked(2, false),
        "process 0's transfer of 2 from 0 to 1 (index 1) was rejected for insufficient funds, which no order of \
         the ops can explain"
    );
    assert!(asked(3, true).starts_with("process 0's transfer of 3 from 0 to 1 (index 1) was acknowledged"));
}

#[test]
fn overdraft_is_valid_where_allowed() {
    let lines = "0 transfer {\"from\":0,\"to\":1,\"amount\":3}\n0 ! null = true\n1 read\n1 ! [-1,5,2]";
    let generous = Bank { overdraft: true, ..SMALL };
    assert_eq!(verdict_of(&bank(generous), &history::<Op>(lines)), "valid");
    assert_ne!(check_lines(lines), "valid");
}

/// Such a transfer changes no balance, but it does refine the state of a bank with unknown accounts.
#[test]
fn frontier_accepts_a_transfer_that_moves_nothing() {
    let setup = crate::Setup { engine: crate::Choice::Frontier, ..crate::Setup::default() };
    for transfer in [r#"{"from":0,"to":0,"amount":1}"#, r#"{"from":0,"to":1,"amount":0}"#] {
        let history = history::<Op>(&format!("0 transfer {transfer}\n0 ! null = true"));
        let verdict = bank(Bank::UNKNOWN).with(setup).check(&history, &Budget::default());
        assert!(matches!(verdict, Verdict::Valid { .. }), "{transfer}: {verdict:?}");
    }
}
