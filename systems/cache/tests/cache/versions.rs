//! What the map does with entries of a later version.

use cache::map::{Machine, Proposal};
use raft::StateMachine as _;

#[test]
fn proposal_of_a_later_version_fails_the_check() {
    let (machine, known) = (Machine::new(1, cache::bug::Bugs::default()), Proposal::Pause(true).encode());
    assert_eq!(machine.check(&known), Ok(()));
    let (version, kind, field) = ([&[3], &known[1..]].concat(), vec![1, 99], [&known[..], &[0]].concat());
    for later in [version, kind, field] {
        assert!(machine.check(&later.clone().into()).is_err(), "{later:?}");
    }
}
