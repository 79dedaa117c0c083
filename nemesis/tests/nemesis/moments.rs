//! Tests of steps that wait for an event inside a node, such as a sync.

use nemesis::{Fault, Moment, Nemesis, NodeId, Roles, Schedule, Seen, Time, Turn, cluster};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

const KILL_LEADER: &str = "[[step]]\nat = \"1s\"\nlasting = \"2s\"\nfault = \"kill\"\nnodes = \"leader\"\n";

fn parse(on: &str) -> Result<Schedule, String> {
    let parsed = Schedule::parse(&format!("{KILL_LEADER}{on}"), &Roles::single(cluster(3)));
    parsed.map_err(|error| error.to_string())
}

fn play(schedule: Schedule) -> Nemesis {
    Nemesis::playing(schedule, Roles::single(cluster(3)), 1, Time::seconds(60))
}

fn led_by(node: u16) -> Seen {
    Seen { leader: Some(NodeId(node)), ..Seen::default() }
}

fn watched(nemesis: &Nemesis) -> Vec<String> {
    nemesis.awaited_moments().map(|(_, moment, nodes)| format!("{moment} at {nodes:?}")).collect()
}

#[test]
fn step_waits_for_its_moment_at_the_current_leader() {
    let mut nemesis = play(parse("on = { sync = '*.wal', nth = 3 }").unwrap());
    nemesis.next_turn(Time::seconds(0), &led_by(1), &mut |_| true);
    assert!(watched(&nemesis).is_empty(), "the step is not due");
    nemesis.next_turn(Time::seconds(1), &led_by(1), &mut |_| true);
    let first = watched(&nemesis);
    assert!(matches!(nemesis.next_turn(Time::seconds(20), &led_by(2), &mut |_| true), Turn::Wait(_)));
    assert!(first.len() == 1 && first != watched(&nemesis), "another node leads: {first:?}");

    let moment = nemesis.awaited_moments().next().unwrap().1.clone();
    nemesis.moment_has_come(0, moment);
    assert_eq!(
        nemesis.next_turn(Time::seconds(21), &led_by(2), &mut |_| true),
        Turn::Inject(Fault::Kill { nodes: [NodeId(2)].into() })
    );
    assert!(watched(&nemesis).is_empty());
    let replay = nemesis.replay(Time::default());
    assert!(replay.contains("at = \"20s\"\nuntil = \"23s\"\non = { sync = \"*.wal\", nth = 3 }"), "{replay}");
}

#[test]
fn wait_for_a_random_moment_times_out() {
    let mut schedule = parse("").unwrap();
    schedule.steps[0].moment = Some(Moment::random(&mut ChaCha8Rng::seed_from_u64(1)));
    let mut nemesis = play(schedule);
    assert!(matches!(nemesis.next_turn(Time::seconds(1), &led_by(1), &mut |_| true), Turn::Wait(_)));
    assert!(matches!(nemesis.next_turn(Time::seconds(2), &led_by(1), &mut |_| true), Turn::Inject(_)));
    assert!(!nemesis.replay(Time::default()).contains("on ="));
}

#[test]
fn invalid_moment_is_rejected_with_its_line() {
    for (on, problem) in [
        ("{ nth = 2 }", "needs exactly one of"),
        ("{ sync = 'a', write = 'b' }", "needs exactly one of"),
        ("{ sync = '' }", "is empty"),
        ("{ sync = '{data}/log' }", "relative to the data directory"),
        ("{ sync = 'a', nth = 0 }", "counts from 1"),
        ("{ sync = 'a', node = 'n4' }", "there is no n4"),
        ("'sync'", "a table such as"),
    ] {
        let error = parse(&format!("on = {on}")).unwrap_err();
        assert!(error.starts_with("line 6: ") && error.contains(problem), "{error}");
    }
    let simulated = Schedule::parse_simulated(&format!("{KILL_LEADER}on = {{ sync = 'a' }}"), &cluster(3));
    assert!(simulated.unwrap_err().problem.contains("needs real processes"));
}
