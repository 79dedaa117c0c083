//! Tests of faults that hit a node while it recovers or runs maintenance.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{
    Activity, Aim, Faults, Kind, Nemesis, NodeId, Role, Roles, Schedule, Seen, Step, Time, Trigger, Turn,
    cluster,
};

/// Returns a nemesis that has just asked to restart the only node at 2 s. Its next step is a kill, with the
/// extra TOML lines in `keys`.
fn at_restart(keys: &str) -> Nemesis {
    let kill = "[[step]]\nfault = 'kill'\nlasting = '1s'";
    let text = format!("{kill}\nat = '1s'\nnodes = 'all'\n{kill}\n{keys}");
    let roles = Roles::single(cluster(1));
    let schedule = Schedule::parse(&text, &roles).expect("it is a schedule");
    let mut nemesis = Nemesis::playing(schedule, roles, 1, Time::seconds(99));
    assert!(matches!(turn(&mut nemesis, 1), Turn::Inject(_)));
    assert!(matches!(turn(&mut nemesis, 2), Turn::Heal(_)));
    nemesis
}

fn turn(nemesis: &mut Nemesis, second: u64) -> Turn {
    nemesis.next_turn(Time::seconds(second), &Seen::default(), &mut |_| true)
}

fn chains(list: &str, roles: &Roles) -> Vec<Vec<Step>> {
    let faults = Faults::parse(list, roles, &Kind::GENERIC).expect("the list is valid");
    let chain = |seed| {
        let mut steps = faults.draw_chain(4, seed, roles, None).steps;
        faults.aim(&mut steps);
        steps
    };
    (0..50).map(chain).collect()
}

fn api_and_db() -> Roles {
    let role = |name, node| Role::new(name, [NodeId(node)].into(), &Kind::GENERIC, false);
    Roles::new(vec![role("api", 1), role("db", 2)], 0)
}

#[test]
fn moment_is_awaited_before_the_node_restarts() {
    for start in ["when = 'previous-healed'", "at = '1s'", "at = '2s'"] {
        let mut nemesis = at_restart(&format!("{start}\nnodes = 'leader'\non.output = 'replaying'"));
        nemesis.await_due_moments(Time::seconds(2), &Seen::default());
        assert_eq!(nemesis.awaited_moments().count(), 1, "{start}");
    }
}

#[test]
fn serving_needs_a_write_after_the_restart_has_finished() {
    let mut nemesis = at_restart("when = 'serving'\nnodes = 'all'");
    nemesis.observe_writes(5);
    nemesis.observe_unfinished_heal(Time::seconds(3));
    assert!(matches!(turn(&mut nemesis, 3), Turn::Wait(_)));
    nemesis.observe_writes(6);
    assert!(matches!(turn(&mut nemesis, 4), Turn::Inject(_)));
}

#[test]
fn rare_operation_is_saved_as_the_operation_that_was_caught() {
    let mut nemesis = at_restart("at = '2s'\nnodes = 'all'\non.rare = '*'");
    turn(&mut nemesis, 2);
    let mut caught = nemesis.awaited_moments().next().unwrap().1.clone();
    caught.activity = Activity::Rename;
    nemesis.moment_has_come(1, caught);
    turn(&mut nemesis, 3);
    assert!(
        nemesis.replay(Time::default()).contains("on = { rename = "),
        "{}",
        nemesis.replay(Time::default())
    );
}

#[test]
fn wait_for_a_moment_that_never_came_is_saved_as_a_delay() {
    let roles = Roles::single(cluster(1));
    let text =
        "[[step]]\nwhen = 'previous-began'\non.rare = '*'\nlasting = '1s'\nfault = 'kill'\nnodes = 'all'";
    let mut schedule = Schedule::parse(text, &roles).unwrap();
    schedule.steps[0].moment.as_mut().unwrap().max_wait = Some(Duration::from_secs(2));
    let mut nemesis = Nemesis::playing(schedule, roles, 1, Time::seconds(99));
    turn(&mut nemesis, 0);
    turn(&mut nemesis, 2);
    assert!(
        nemesis.replay(Time::default()).contains("delay = \"2s\""),
        "{}",
        nemesis.replay(Time::default())
    );
}

#[test]
fn chain_crashes_the_recovering_nodes_of_every_requested_role() {
    let roles = api_and_db();
    let mut crashed = Vec::new();
    for (before, step) in chains("kill:all-roles", &roles).concat().iter().tuple_windows() {
        if step.hits_previous {
            assert_eq!(step.target_in(&roles), before.target_in(&roles));
            crashed.push(step.target_in(&roles).0);
        }
    }
    assert_eq!(crashed.iter().unique().count(), 2);
}

#[test]
fn chain_restarts_the_others_while_one_node_is_away() {
    let steps = chains("kill", &Roles::single(cluster(3))).concat();
    let mut lags = Vec::new();
    for (leave, restart) in steps.iter().tuple_windows() {
        if leave.aim.to_string() == "kill n1" && restart.aim.to_string() == "kill n2 n3" {
            let cue = restart.start_cue.unwrap();
            assert_eq!(cue.trigger, Trigger::PreviousBegan);
            lags.push(cue.delay.duration().as_secs());
        }
    }
    assert!(lags.contains(&0) && lags.iter().any(|lag| *lag >= 2), "{lags:?}");
}

fn with_maintenance() -> Roles {
    let mut roles = api_and_db();
    roles.add_maintenance("db", "compact");
    roles.add_maintenance("db", "vacuum");
    roles
}

/// Returns the maintenance commands that a schedule runs, and the schedule that repeats them.
fn commands(text: &str, roles: &Roles, seed: u64) -> (Vec<String>, String) {
    let schedule = Schedule::parse(text, roles).expect("it is a schedule");
    let mut nemesis = Nemesis::playing(schedule, roles.clone(), seed, Time::seconds(12));
    let mut commands = Vec::new();
    for second in 0..12 {
        if let Turn::Inject(fault) = turn(&mut nemesis, second) {
            commands.extend(fault.command().map(str::to_owned));
        }
    }
    (commands, nemesis.replay(Time::default()))
}

const MAINTENANCE: &str = "[[step]]\nat = '0s'\nevery = '2s'\nlasting = '1s'\nfault = 'maintenance'\n";

#[test]
fn commands_take_turns_and_are_replayed() {
    let roles = with_maintenance();
    let (first, saved) = commands(MAINTENANCE, &roles, 1);
    assert!(first.len() == 6 && first.chunks(2).all(|pair| pair[0] != pair[1]), "{first:?}");
    let by_role = Schedule::parse(&saved, &roles).unwrap().to_toml_by_role(&roles);
    assert!((2..9).all(|seed| commands(&by_role, &roles, seed).0 == first), "{by_role}");
}

#[test]
fn maintenance_without_a_matching_command_is_rejected() {
    let problem =
        |keys| Schedule::parse(&format!("{MAINTENANCE}{keys}"), &with_maintenance()).unwrap_err().problem;
    assert_eq!(problem("command = 'defrag'"), "unknown maintenance command `defrag`; known: compact, vacuum");
    for keys in ["nodes = 'api'", "nodes = ['n1', 'n2']", "nodes = 'all-roles.one'"] {
        assert!(problem(keys).ends_with("has maintenance commands: db"), "{keys}");
    }
    assert!(Faults::parse("maintenance", &api_and_db(), &[]).is_err());
    assert_eq!(Faults::parse("all", &with_maintenance(), &[Kind::Kill]).unwrap().to_string(), "kill");
}

#[test]
fn user_defined_fault_named_maintenance_keeps_its_meaning() {
    let mut roles = with_maintenance();
    roles.add_custom_fault("maintenance", Some("db")).unwrap();
    let (commands, saved) = commands(MAINTENANCE, &roles, 1);
    assert!(commands.is_empty() && saved.contains("maintenance"), "{saved}");
}

#[test]
fn chain_cuts_the_power_at_a_rare_operation_of_maintenance() {
    let steps = chains("maintenance,power:db", &with_maintenance()).concat();
    assert!(steps.iter().tuple_windows().any(|(before, step)| {
        let is_rare = step.moment.as_ref().is_some_and(|moment| moment.activity == Activity::Rare);
        before.aim.name() == "maintenance" && step.hits_previous && is_rare
    }));
}

#[test]
fn lagging_node_is_crashed_until_it_has_no_further_rare_operation() {
    let roles = Roles::single(cluster(3));
    let mut steps = chains("power", &roles).concat();
    steps.retain(|step| step.moment.is_some() && matches!(step.aim, Aim::Exactly(_)));
    let crashes = |step: &Step, mut operations: u32| {
        let mut nemesis = Nemesis::playing(vec![step.clone()].into(), roles.clone(), 1, Time::seconds(99));
        let mut crashes = 0;
        for second in 0..90 {
            if operations > 0 && nemesis.awaited_moments().count() == 1 {
                nemesis.moment_has_come(0, step.moment.clone().unwrap());
                operations -= 1;
            }
            crashes += u32::from(matches!(turn(&mut nemesis, second), Turn::Inject(_)));
        }
        crashes
    };
    let max_crashes = |operations| steps.iter().map(|step| crashes(step, operations)).max();
    // Expect one crash per rare operation and a final crash when the wait times out, up to 16 in total.
    assert_eq!([0, 5, 99].map(max_crashes), [Some(1), Some(6), Some(16)]);
}
