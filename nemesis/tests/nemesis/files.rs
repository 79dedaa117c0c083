//! Tests that schedule files round-trip through TOML, and that parse errors give the line and the problem.

use nemesis::{
    AppliedFault, Fault, Kind, Nemesis, NodeFault, NodeId, RandomFaults, Rhythm, Roles, Schedule, Seen,
    Start, Step, Time, Turn, Wait, Weights, cluster,
};
use proptest::prelude::*;

/// Plays the schedule to its end in virtual time, and returns the injected faults as a new schedule.
fn play(schedule: Schedule, nodes: u16, seed: u64) -> Schedule {
    let mut nemesis = Nemesis::playing(schedule, Roles::single(cluster(nodes)), seed, Time::seconds(200));
    let seen = Seen { leader: Some(NodeId(1)), ..Seen::default() };
    let mut now = Time::default();
    loop {
        match nemesis.next_turn(now, &seen, &mut |_| true) {
            Turn::Wait(until) => now = until,
            Turn::Done => return nemesis.applied().into_iter().collect(),
            _ => {}
        }
    }
}

fn reads_as_written(schedule: &Schedule, nodes: u16) -> Result<(), TestCaseError> {
    let text = schedule.to_toml();
    let read = Schedule::parse_simulated(&text, &cluster(nodes));
    prop_assert_eq!(read.as_ref(), Ok(schedule), "{}", text);
    Ok(())
}

#[test]
fn simulated_partition_isolates_the_selected_nodes() {
    let text = "[[step]]\nat = '1s'\nlasting = '1s'\nfault = 'partition'\nnodes = 'majority'";
    let schedule = Schedule::parse_simulated(text, &cluster(5)).unwrap();

    for seed in 0..10 {
        let applied = play(schedule.clone(), 5, seed).exact_faults().unwrap();
        let Fault::Partition { grudge, .. } = &applied[0].fault else { panic!("{applied:?}") };
        // Three nodes are cut off from the other two, in both directions.
        assert_eq!(grudge.links().len(), 3 * 2 * 2, "seed {seed}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn planned_and_recorded_schedules_round_trip(seed: u64, nodes in 2_u16..7) {
        let limit = Time(200_123_456_789);
        let mut kinds = Kind::GENERIC.to_vec();
        kinds.retain(|kind| kind.needs_nodes() <= nodes.into());
        let drawn = Schedule::draw(seed, &kinds.clone().into(), nodes.into(), Rhythm::default(), limit);
        let random = Schedule::overlapping(seed, &kinds, nodes.into(), limit);
        for asked in [drawn, random] {
            reads_as_written(&asked, nodes)?;
            let done = play(asked, nodes, seed);
            prop_assert!(done.exact_faults().is_some(), "a recorded schedule is fully resolved");
            reads_as_written(&done, nodes)?;
        }
    }

    #[test]
    fn triggers_repetitions_and_random_faults_round_trip(
        seed: u64,
        ops: u32,
        every in 10_u64..9_000,
        weight in 0_u32..9,
        known: bool,
    ) {
        let wait = |span| if known { Wait::Exactly(span) } else { Wait::About(span) };
        let every = wait(nemesis::Span::millis(every));
        let mut steps = Schedule::overlapping(seed, &Kind::GENERIC, 3, Time::seconds(20)).steps;
        let starts = [Start::After(ops.into()), Start::When(nemesis::Happening::LeaderChanged)];
        for (step, start) in steps.iter_mut().zip(starts) {
            step.start = start;
            step.every = known.then_some(every);
            step.end = nemesis::End::Lasting(every);
        }
        let weights: Weights = [(Kind::Clock, weight)].into();
        let random = RandomFaults { weights, calm: known.then_some(every), ..RandomFaults::from_kinds(vec![Kind::Clock, Kind::Wipe]) };
        let until = known.then_some(Time(seed));
        reads_as_written(&Schedule { steps, random: Some(random), until }, 3)?;
    }
}

/// Returns the TOML examples in the module documentation of `schedule::file`.
fn examples() -> Vec<String> {
    let text = include_str!("../../src/schedule/file.rs");
    let lines = text.lines().filter_map(|line| line.strip_prefix("//!")).map(str::trim_start);
    let text = itertools::join(lines, "\n");
    let examples = text.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next());
    examples.map(str::to_owned).collect()
}

#[test]
fn examples_in_the_module_documentation_are_valid() {
    let examples = examples();
    let steps = Schedule::parse_simulated(&examples[0], &cluster(3)).unwrap().steps;
    let shown: Vec<String> = steps.iter().map(|step| format!("{}: {}", step.start, step.aim)).collect();
    let expected = [
        "at 2s: partition n1 | n2 n3 (hold)",
        "when leader-changed: kill leader",
        "after 400 ops: packets leader (delay 40ms, jitter 10ms, loss 5%, duplicate 1%, reorder 2%)",
        "at 20s: clock minority (jump +2.5s)",
        "at 22s: slow-disk one (stuck)",
        "at 25s: membership leader",
    ];
    assert_eq!(shown, expected);
    let schedule = Schedule::parse_simulated(&examples[1], &cluster(3)).unwrap();
    assert_eq!(schedule.kinds(), [Kind::Kill, Kind::Partition]);
    let random = schedule.random.unwrap();
    assert_eq!((random.weights[&Kind::Kill], random.faulty.unwrap().to_string()), (3, "~5s".to_owned()));
}

#[test]
fn example_in_the_manual_is_valid() {
    let page = include_str!("../../../docs/testing/faults.md");
    let example = page.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next());
    let schedule = Schedule::parse_simulated(example.unwrap_or_default(), &cluster(3)).unwrap();
    let shown: Vec<String> =
        schedule.steps.iter().map(|step| format!("{}: {}", step.start, step.aim)).collect();
    let expected = [
        "at 2s: partition isolate-leader (hold)",
        "when leader-changed: pause leader",
        "after 100 ops: kill one",
    ];
    assert_eq!(shown, expected);
}

/// Files written by earlier versions have the keys `day`, `night` and `weather`.
#[test]
fn former_keys_are_still_read() {
    let file = |[calm, faulty, conditions]: [&str; 3]| {
        format!(
            "[random]\nkinds = \"kill\"\n{calm} = \"~5s\"\n{faulty} = \"3s\"\n\n[[step]]\nat = \"1s\"\n\
             until = \"2s\"\nfault = \"packets\"\nlinks = \"all\"\n{conditions} = {{ loss = 5 }}\n"
        )
    };
    let (former, current) = (file(["day", "night", "weather"]), file(["calm", "faulty", "conditions"]));
    let schedule = Schedule::parse_simulated(&former, &cluster(3)).unwrap();
    assert_eq!(Schedule::parse_simulated(&current, &cluster(3)), Ok(schedule.clone()));
    assert!(schedule.to_toml().ends_with(&current), "{}", schedule.to_toml());
}

#[test]
fn every_kind_round_trips_with_its_fields() {
    for kind in Kind::GENERIC {
        let fields = match kind {
            Kind::Partition => "shape = \"ring\"\nsever = \"cut\"",
            Kind::Packets => "links = \"one-link\"\nconditions = { reorder = 7 }",
            Kind::Clock => "nodes = \"all\"\nskew = { drift = -50 }",
            Kind::SlowDisk => "nodes = \"all\"\npace = \"40ms\"",
            Kind::Membership => "nodes = \"leader\"",
            _ => "nodes = \"all\"",
        };
        let text = format!("[[step]]\nat = \"2s\"\nuntil = \"7s\"\nfault = \"{kind}\"\n{fields}\n");
        let schedule = Schedule::parse_simulated(&text, &cluster(3)).unwrap();
        assert_eq!(schedule.kinds(), [kind]);
        assert!(schedule.to_toml().ends_with(&text), "{}", schedule.to_toml());
    }
}

/// Returns the parse error for a step of this kind that ends with `lines`. They start at line 5 of the file.
fn error_for(kind: Kind, lines: &str) -> String {
    let text = format!("[[step]]\nat = \"2s\"\nuntil = \"7s\"\nfault = \"{kind}\"\n{lines}\n");
    match Schedule::parse_simulated(&text, &cluster(3)) {
        Ok(schedule) => panic!("{lines} was read as {schedule:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn invalid_nodes_are_rejected_with_line_and_reason() {
    let cases = [
        ("nodes = \"leader", "line 5: "),
        ("node = \"leader\"", "line 5: unknown field `node`"),
        ("nodes = 3", "line 5: expected a role such as \"leader\" or a list such as [\"n1\"]"),
        ("nodes = \"boss\"", "line 5: unknown role `boss`; known: leader, one, minority, majority, all, or"),
        ("nodes = [\"n9\"]", "line 5: there is no n9; the nodes are n1 n2 n3"),
        ("nodes = [\"two\"]", "line 5: `two` is not a node such as \"n2\""),
        ("nodes = []", "line 5: the list of nodes is empty"),
        ("", "line 1: fault `KIND` needs the field `nodes`"),
        (
            "nodes = \"all\"\nsever = \"cut\"",
            "line 6: fault `KIND` has no field `sever`; its fields are `nodes`",
        ),
        (
            "nodes = \"all\"\nconditions = {}",
            "line 6: fault `KIND` has no field `conditions`; its fields are `nodes`",
        ),
    ];
    let links = [Kind::Partition, Kind::Packets];
    let plain = Kind::GENERIC.into_iter().filter(|kind| !links.contains(kind));
    for (kind, (lines, expected)) in itertools::iproduct!(plain, cases) {
        let rest = match kind {
            Kind::Clock => "\nskew = { jump = \"1s\" }",
            Kind::SlowDisk => "\npace = \"stuck\"",
            _ => "",
        };
        let error = error_for(kind, &(lines.to_owned() + rest));
        assert!(error.starts_with(&expected.replace("KIND", kind.name())), "{lines}: {error}");
    }
}

#[test]
fn membership_needs_one_node_of_at_least_three() {
    let membership = |nodes: &str, there| {
        let text =
            format!("[[step]]\nat = \"2s\"\nuntil = \"7s\"\nfault = \"membership\"\nnodes = {nodes}\n");
        let schedule = Schedule::parse_simulated(&text, &cluster(there));
        schedule.map(|schedule| schedule.steps[0].aim.to_string()).map_err(|error| error.to_string())
    };
    let one = "line 5: only one member can be replaced at a time: ";
    assert_eq!(membership("\"leader\"", 3), Ok("membership leader".to_owned()));
    assert_eq!(membership("[\"n2\"]", 3), Ok("membership n2".to_owned()));
    assert_eq!(membership("[\"n1\", \"n2\"]", 3), Err(format!("{one}name one node")));
    let roles = "use leader, one, or a list of one node, not minority";
    assert_eq!(membership("\"minority\"", 5), Err(format!("{one}{roles}")));
    let few = "line 5: fault `membership` needs 3 nodes, but there are 2";
    assert_eq!(membership("\"one\"", 2), Err(few.to_owned()));
}

#[test]
fn invalid_partitions_are_rejected_with_line_and_reason() {
    let cases = [
        ("shape = \"circle\"", "line 5: unknown shape `circle`"),
        ("blocks = [[\"n1\"], [\"n1\", \"n2\"]]", "line 5: a node is in two blocks"),
        ("blocks = [[\"n1\"]]", "line 5: these blocks do not cut any link"),
        ("links = [\"n1\"]", "line 5: `n1` is not a link"),
        ("links = []", "line 5: the list of links is empty"),
        ("links = \"all\"", "line 5: the `links` of a partition are a list"),
        ("links = []\nshape = \"one\"", "line 1: a partition needs exactly one of"),
        ("", "line 1: a partition needs exactly one of"),
        ("shape = \"one\"\nsever = \"burn\"", "line 6: unknown value `burn` for `sever`; known: hold, cut"),
        (
            "shape = \"one\"\npace = \"stuck\"",
            "line 6: fault `partition` has no field `pace`; its fields are `shape`, `blocks`,",
        ),
    ];
    for (lines, expected) in cases {
        let error = error_for(Kind::Partition, lines);
        assert!(error.starts_with(expected), "{lines}: {error}");
    }
}

#[test]
fn invalid_parameters_are_rejected_with_line_and_reason() {
    let cases = [
        (Kind::Packets, "links = \"all\"", "line 1: fault `packets` needs the field `conditions`"),
        (Kind::Packets, "conditions = { loss = 5 }", "line 1: fault `packets` needs the field `links`"),
        (
            Kind::Packets,
            "links = \"some\"\nconditions = { loss = 5 }",
            "line 5: unknown links `some`; known: all,",
        ),
        (Kind::Packets, "links = [\"n1→n9\"]\nconditions = { loss = 5 }", "line 5: there is no n9"),
        (
            Kind::Packets,
            "links = \"all\"\nconditions = {}",
            "line 6: these conditions have no effect: set `delay`",
        ),
        (
            Kind::Packets,
            "links = \"all\"\nconditions = { loss = 0 }",
            "line 6: these conditions have no effect",
        ),
        (
            Kind::Packets,
            "links = \"all\"\nconditions = { loss = 101 }",
            "line 6: loss must be from 0 to 100 percent, found 101",
        ),
        (
            Kind::Packets,
            "links = \"all\"\nconditions = { loss = -1 }",
            "line 6: loss must be from 0 to 100 percent",
        ),
        (Kind::Packets, "links = \"all\"\nconditions = { rain = 1 }", "line 6: unknown field `rain`"),
        (Kind::Packets, "links = \"all\"\nconditions = { delay = \"40\" }", "line 6: `40` is not a duration"),
        (Kind::Packets, "links = \"all\"\nconditions = { delay = 40 }", "line 6: invalid type: integer"),
        (Kind::Clock, "nodes = \"all\"", "line 1: fault `clock` needs the field `skew`"),
        (Kind::Clock, "nodes = \"all\"\nskew = {}", "line 6: a skew needs exactly one of { jump"),
        (
            Kind::Clock,
            "nodes = \"all\"\nskew = { jump = \"1s\", drift = 3 }",
            "line 6: a skew needs exactly one of",
        ),
        (
            Kind::Clock,
            "nodes = \"all\"\nskew = { jump = \"1s\", every = \"1s\" }",
            "line 6: a skew needs exactly",
        ),
        (
            Kind::Clock,
            "nodes = \"all\"\nskew = { jump = \"soon\" }",
            "line 6: `soon` is not a shift in time such",
        ),
        (Kind::Clock, "nodes = \"all\"\nskew = { jump = \"0s\" }", "line 6: a shift of 0 has no effect"),
        (
            Kind::Clock,
            "nodes = \"all\"\nskew = { drift = 51 }",
            "line 6: drift must be from -50 to 50 percent, found 51",
        ),
        (Kind::Clock, "nodes = \"all\"\nskew = { drift = 0 }", "line 6: a drift of 0 has no effect"),
        (Kind::Clock, "nodes = \"all\"\nskew = { strobe = \"1s\" }", "line 6: a strobe also needs `every`"),
        (
            Kind::Clock,
            "nodes = \"all\"\nskew = { strobe = \"1s\", every = \"9us\" }",
            "line 6: every 9us is too frequent: the minimum is 1ms",
        ),
        (Kind::SlowDisk, "nodes = \"all\"", "line 1: fault `slow-disk` needs the field `pace`"),
        (
            Kind::SlowDisk,
            "nodes = \"all\"\npace = \"slow\"",
            "line 6: `slow` is not a pace: \"stuck\", or the additional",
        ),
        (Kind::SlowDisk, "nodes = \"all\"\npace = \"0ms\"", "line 6: `0ms` is not a pace"),
    ];
    for (kind, lines, expected) in cases {
        let error = error_for(kind, lines);
        assert!(error.starts_with(expected), "{lines}: {error}");
    }
}

#[test]
fn invalid_timing_is_rejected_with_line_and_reason() {
    let cases = [
        ("until = \"7s\"", "line 1: a step needs exactly one of `at`, `after` and `when`"),
        ("at = \"1s\"\nafter = 3\nlasting = \"1s\"", "line 1: a step needs exactly one of `at`,"),
        ("at = \"1s\"", "line 1: a step needs either `until` or `lasting`"),
        ("at = \"1s\"\nuntil = \"2s\"\nlasting = \"1s\"", "line 1: a step needs either `until` or `lasting`"),
        ("at = \"7s\"\nuntil = \"7s\"", "line 3: the step ends at 7s, but starts at 7s"),
        ("at = \"soon\"\nuntil = \"7s\"", "line 2: `soon` is not a time such as \"2.5s\""),
        ("after = 3\nuntil = \"7s\"", "line 3: `until` needs a start with `at`"),
        ("after = -3\nlasting = \"7s\"", "line 2: "),
        ("when = \"it-rains\"\nlasting = \"7s\"", "line 2: unknown event `it-rains`; known: leader-changed"),
        ("at = \"1s\"\nevery = \"2s\"\nuntil = \"7s\"", "line 4: a step with `every` needs `lasting`"),
        ("at = \"1s\"\nevery = \"9ms\"\nlasting = \"7s\"", "line 3: 9ms is too short: the minimum is 10ms"),
        (
            "at = \"1s\"\nevery = \"~0s\"\nlasting = \"7s\"",
            "line 3: `~0s` is not a duration such as \"5s\", or",
        ),
        ("at = \"1s\"\nlasting = \"0s\"", "line 3: `0s` is not a duration"),
    ];
    for (lines, expected) in cases {
        let text = format!("[[step]]\n{lines}\nfault = \"kill\"\nnodes = \"one\"\n");
        let error = Schedule::parse_simulated(&text, &cluster(3)).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{lines}: {error}");
    }
    let error =
        Schedule::parse_simulated("[[step]]\nat = \"1s\"\nuntil = \"2s\"\nfault = \"kil\"", &cluster(3));
    let error = error.unwrap_err().to_string();
    assert!(error.starts_with("line 4: unknown fault `kil`; did you mean `kill`?"), "{error}");
}

#[test]
fn invalid_random_faults_are_rejected_with_line_and_reason() {
    let cases = [
        ("[random]", "line 1: missing field `kinds`"),
        (
            "[random]\nkinds = \"kill\"\nx = 1",
            "line 3: unknown field `x`, expected one of `kinds`, `calm`, `faulty`",
        ),
        ("[random]\nkinds = \"kil\"", "line 2: unknown fault `kil`; did you mean `kill`?"),
        ("[random]\nkinds = \"kill\"\nday = \"5\"", "line 3: `5` is not a duration"),
        ("[random]\nkinds = \"kill\"\nnight = \"1ns\"", "line 3: 1ns is too short: the minimum is 10ms"),
        ("[weights]\nkill = 3", "line 1: [weights] needs a [random] section"),
        ("[random]\nkinds = \"kill\"\n[weights]\nkil = 3", "line 4: unknown fault `kil`"),
        (
            "[random]\nkinds = \"kill\"\n[weights]\npause = 3",
            "line 4: `pause` has a weight, but is not listed in",
        ),
        (
            "[random]\nkinds = \"kill\"\n[weights]\nkill = -3",
            "line 4: invalid value: integer `-3`, expected a non-negative integer, without quotes",
        ),
        ("until = \"later\"", "line 1: `later` is not a time"),
        ("[step]\nat = \"1s\"", "line 1: a step begins with `[[step]]`"),
        ("[step]\nat = \"1s\"\n[step]\nat = \"1s\"", "line 3: a step begins with `[[step]]`"),
        (
            "[[step]]\nafter = \"9s\"",
            "line 2: invalid type: string \"9s\", expected a non-negative integer, without quotes",
        ),
    ];
    for (text, expected) in cases {
        let error = Schedule::parse_simulated(text, &cluster(3)).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn only_guaranteed_overlaps_are_rejected() {
    let step =
        |at, until, fault: &str| format!("[[step]]\nat = \"{at}s\"\nuntil = \"{until}s\"\nfault = {fault}\n");
    let read = |steps: &[String]| {
        let schedule = Schedule::parse_simulated(&steps.concat(), &cluster(3));
        schedule.map(|schedule| schedule.steps.len()).map_err(|error| error.to_string())
    };
    let kill = |nodes: &str| format!("\"kill\"\nnodes = {nodes}");
    let pause = "\"pause\"\nnodes = [\"n1\", \"n3\"]";
    let partition = "\"partition\"\nblocks = [[\"n1\"], [\"n2\"]]";
    let n1 = || step(2, 7, &kill("[\"n1\"]"));
    assert_eq!(read(&[n1(), step(3, 9, partition)]), Ok(2), "a node and a link");
    assert_eq!(read(&[n1(), step(3, 9, &kill("[\"n2\"]"))]), Ok(2), "different nodes");
    assert_eq!(read(&[n1(), step(3, 9, &kill("\"one\""))]), Ok(2), "the node is not known yet");
    assert_eq!(read(&[n1(), step(7, 9, &kill("[\"n1\"]"))]), Ok(2), "one after the other");
    let overlap = |line, kind| {
        Err(format!("line {line}: this {kind} overlaps with the kill at 2s on the same node or link"))
    };
    assert_eq!(read(&[n1(), step(6, 9, &kill("[\"n1\"]"))]), overlap(6, "kill"));
    assert_eq!(
        read(&[step(6, 9, pause), n1()]),
        overlap(1, "pause"),
        "the order of the steps does not matter"
    );
}

#[test]
fn last_heal_is_known_for_fixed_times_only() {
    let last = |text: &str| Schedule::parse_simulated(text, &cluster(3)).unwrap().last();
    let step = |timing: &str| format!("[[step]]\n{timing}\nfault = \"kill\"\nnodes = \"one\"\n");
    assert_eq!(last(&step("at = \"1s\"\nuntil = \"7s\"")), Some(Time::seconds(7)));
    assert_eq!(last(&step("at = \"1s\"\nlasting = \"7s\"")), Some(Time::seconds(8)));
    assert_eq!(last(&step("at = \"1s\"\nlasting = \"~7s\"")), None);
    assert_eq!(last(&step("at = \"1s\"\nlasting = \"7s\"\nevery = \"9s\"")), None);
    assert_eq!(last(&step("after = 1\nlasting = \"7s\"")), None);
    assert_eq!(
        last(&format!("until = \"9s\"\n{}", step("after = 1\nlasting = \"7s\""))),
        Some(Time::seconds(9))
    );
    assert_eq!(last("[random]\nkinds = \"kill\""), None);
}

#[test]
fn recorded_schedule_can_be_shrunk() {
    let done = play(Schedule::overlapping(3, &Kind::SIMULATED, 3, Time::seconds(20)), 3, 3);
    let mut applied = done.exact_faults().unwrap();
    let all = applied.len();
    applied.remove(0);
    applied[0].until = Time(applied[0].at.0 + 1);
    let weaker = applied.iter().flat_map(|done| done.fault.weaker()).next().unwrap();
    let last = applied.pop().unwrap();
    applied.push(AppliedFault { fault: weaker, ..last });
    let shrunk: Schedule = applied.clone().into_iter().collect();
    assert_eq!(shrunk.exact_faults().as_ref(), Some(&applied));
    assert_eq!(shrunk.steps.len(), all - 1);
    assert_eq!(
        Schedule::parse_simulated("[random]\nkinds = \"kill\"", &cluster(3)).unwrap().exact_faults(),
        None
    );
    let role = Step::at(
        Time(1),
        Time(2),
        nemesis::Aim::NodeFault { who: nemesis::Who::One, node_fault: NodeFault::Kill },
    );
    assert_eq!(Schedule::from(vec![role]).exact_faults(), None, "a role is not resolved");
}
