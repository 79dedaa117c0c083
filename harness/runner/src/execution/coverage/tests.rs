//! Tests the recovery check, symptom detection and coverage counts on synthetic op logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::{Kind as LineKind, Observation, Operation as _};
use nemesis::{Grudge, Sever, cluster};
use report::InjectedFault;
use workload::application::OpSpec;
use workload::registry::{self, Choice, Definition, Visitor};
use workload::{ClientSlots, Turn, Workload};

use super::op_log::LoggedOutcome::{Rejection, Success, Unknown};
use super::op_log::{LoggedOp, Reason};
use super::service::{Cause, Gap, Requirement};
use super::symptoms::symptom;
use super::*;
use crate::settings::layout::Ports;

/// The name of an op, and whether it is a write.
type Op = (String, bool);

type Behaviour = fn(&Op) -> LoggedOutcome;

fn write() -> Op {
    ("book".to_owned(), true)
}

fn failure(text: &str) -> LoggedOutcome {
    LoggedOutcome::Failure(Reason::from_message(text))
}

/// Returns the failure that a [`Recording`] marks as a conflict.
fn conflict() -> LoggedOutcome {
    failure("could not serialize access")
}

const REPLICA: &str = "not the primary";

/// Returns the failure with which a node says that it is a replica.
fn replica() -> LoggedOutcome {
    failure(REPLICA)
}

/// Builds the op log of a fake run, in which ops execute one at a time.
#[derive(Default)]
struct Recording {
    log: OpLog,
    now: Time,
    /// When the latest fault was injected.
    fault: Option<Time>,
    healed: Option<Time>,
    is_scripted: bool,
    standbys: Nodes,
    /// True if every unknown outcome stands for a success that came too late.
    is_slow: bool,
}

impl Recording {
    fn op(&mut self, node: u16, (name, is_write): &Op, outcome: LoggedOutcome) {
        let began = self.now;
        self.now = began.after(Duration::from_millis(10));
        let op = LoggedOp {
            count: 1,
            began,
            ended: Time(self.now.0 - 1),
            node: NodeId(node),
            name: self.log.number_of(name),
            is_write: *is_write,
            is_read: !is_write && name != "ping",
            phase: if self.fault.is_none() || self.healed.is_some() { Phase::Calm } else { Phase::Fault },
            outcome,
            is_conflict: outcome == conflict(),
            is_late_success: self.is_slow && outcome == Unknown,
        };
        self.log.push(op, Some(if outcome == replica() { REPLICA } else { "boom" }));
    }

    /// Records one write at n1 for each outcome in `outcomes`, and repeats that sequence `times` times.
    fn writes(&mut self, times: usize, outcomes: &[LoggedOutcome]) -> &mut Recording {
        for outcome in outcomes.repeat(times) {
            self.op(1, &write(), outcome);
        }
        self
    }

    /// Records one write at n2 for each outcome in `outcomes`, each followed by a successful write at n1.
    fn competing_writes(&mut self, outcomes: &[LoggedOutcome]) -> &mut Recording {
        for outcome in outcomes {
            self.op(2, &write(), *outcome);
            self.op(1, &write(), Success);
        }
        self
    }

    fn inject(&mut self) -> &mut Recording {
        self.fault = Some(self.now);
        self.healed = None;
        self
    }

    fn heal(&mut self) -> &mut Recording {
        self.healed = Some(self.now);
        self.log.note_heal();
        self
    }

    fn gaps(&self, nodes: u16, has_plain_rejections: bool, is_application: bool) -> Vec<Gap> {
        let requirement = Requirement {
            healed: self.healed,
            closing: self.now,
            nodes: &cluster(nodes),
            standbys: &self.standbys,
            relays_errors: is_application,
            has_plain_rejections,
            is_scripted: self.is_scripted,
            is_application,
            login: None,
        };
        requirement.gaps(&self.log)
    }

    /// Returns the reason why the verdict would be *unknown* if the run ended now, if there is one.
    fn doubt(&self, nodes: u16, has_plain_rejections: bool) -> Option<String> {
        let gap = self.gaps(nodes, has_plain_rejections, false).into_iter().find(|gap| gap.is_decisive)?;
        Some(gap.sentence(Duration::from_secs(30), "--start-timeout"))
    }

    fn symptom(&self, open: &[(NodeId, Duration)]) -> Option<String> {
        symptom(&self.log, open, self.fault.unwrap(), &cluster(1))
    }
}

/// Collects the ops that a workload generates when every op ends as `info`.
struct Invoked(Choice);

impl Visitor for Invoked {
    type Out = Vec<Op>;

    fn visit<W: Workload>(self, definition: Definition<W>) -> Vec<Op> {
        let workload = definition.build(&self.0);
        let mut clients = ClientSlots::new(6, vec![history::NodeId(1)], workload.generator(1));
        let mut ops = Vec::new();
        for second in 0..200 {
            let time = Time::seconds(second).0;
            let Turn::Ask { process, node, key, op } = clients.next(time) else { continue };
            ops.push((op.invocation().f, op.is_write()));
            for kind in [LineKind::Invoke(op), LineKind::Info(String::new())] {
                clients.observe(&Observation {
                    index: 0,
                    time,
                    process,
                    node: Some(node),
                    key: key.clone(),
                    kind,
                });
            }
        }
        ops
    }
}

fn ops_of_an_application() -> BTreeMap<String, OpSpec> {
    let spec = |only_reads| OpSpec { weight: 1, only_reads, ..OpSpec::default() };
    [("book".to_owned(), spec(false)), ("list".to_owned(), spec(true))].into()
}

#[test]
fn system_that_does_nothing_from_some_moment_on_is_never_valid() {
    let behaviours: [(&str, Behaviour); 4] = [
        ("works", |_| Success),
        ("stops answering", |_| Unknown),
        ("answers only errors", |_| failure("500")),
        ("answers only reads", |(_, is_write)| if *is_write { failure("read-only") } else { Success }),
    ];
    for entry in registry::entries() {
        let ops = entry.visit(Invoked(Choice::new(entry).with_ops(Arc::new(ops_of_an_application()))));
        let last_write = ops.iter().rposition(|(_, is_write)| *is_write).expect("every workload writes");
        for (behaviour, outcome) in behaviours {
            for (moment, has_fault) in itertools::iproduct!([0, last_write / 2, last_write], [false, true]) {
                let mut run = Recording::default();
                for op in &ops {
                    run.op(1, op, Success);
                }
                if has_fault {
                    run.inject().heal();
                }
                for op in &ops[..moment] {
                    run.op(1, op, Success);
                }
                for op in &ops[moment..] {
                    run.op(1, op, outcome(op));
                }
                assert_eq!(
                    run.doubt(1, true).is_none(),
                    behaviour == "works",
                    "{entry} {behaviour} at {moment}"
                );
            }
        }
    }
}

#[test]
fn write_must_succeed_after_the_last_fault() {
    let mut run = Recording::default();
    run.writes(5, &[Success]).inject().writes(5, &[Unknown, Success]).heal();
    assert_eq!(run.doubt(1, false).unwrap(), "no write was invoked after the last fault; raise --rate");
    run.writes(4, &[Unknown]);
    let doubt = "no write succeeded after the last fault, in 4 attempts (clients waited 30 s; raise --start-timeout to \
                 wait longer); the last error: boom";
    assert_eq!(run.doubt(1, false).unwrap(), doubt);
    assert_eq!(run.writes(1, &[Success]).doubt(1, false), None);
}

#[test]
fn op_that_is_rejected_only_since_a_fault_must_succeed_again() {
    for usual in [&[Success][..], &[Success, Rejection], &[Rejection, Success, Rejection, Rejection]] {
        for later_faults in 0..3 {
            let mut run = Recording::default();
            run.writes(30, usual).inject().heal().writes(30, usual).inject().heal().writes(50, &[Rejection]);
            for _ in 0..later_faults {
                run.inject().writes(50, &[Rejection]).heal().writes(50, &[Rejection]);
            }
            let doubt = run.doubt(1, false).unwrap();
            assert!(
                doubt.contains("it worked until a fault, and was then rejected in 50 attempts"),
                "{doubt}"
            );
            assert_eq!(run.writes(1, &[Success]).doubt(1, false), None);
        }
    }
}

#[test]
fn op_whose_data_ran_out_may_stay_rejected() {
    let doubt = |run: &mut Recording| run.heal().writes(50, &[Rejection]).doubt(1, false);
    let new = Recording::default;
    assert_eq!(
        doubt(new().writes(50, &[Success]).writes(2, &[Rejection]).inject()),
        None,
        "the stock ran out"
    );
    assert_eq!(doubt(new().writes(50, &[Rejection]).inject()), None, "it never succeeded");

    // Successes become rare as free seats run out, and the last seat is sold during the fault.
    let rarely = [[Rejection; 9].as_slice(), &[Success]].concat();
    assert_eq!(doubt(new().writes(20, &[Success, Rejection]).inject().writes(3, &rarely)), None);
}

#[test]
fn one_op_that_stops_working_makes_the_run_unknown() {
    let login = ("login".to_owned(), true);
    let mut run = Recording::default();
    run.writes(1, &[Success]);
    for _ in 0..3 {
        assert_eq!(run.doubt(1, false), None, "a few errors are normal");
        run.writes(1, &[Unknown]).op(1, &login, Success);
    }
    assert!(run.doubt(1, false).unwrap().starts_with("no `book` succeeded after second 0.0, in 3 attempts"));
}

#[test]
fn node_must_serve_again_only_if_all_nodes_did() {
    let doubt = |at_n2_before| {
        let mut run = Recording::default();
        run.writes(1, &[Success]).op(2, &write(), at_n2_before);
        run.inject().heal();
        for _ in 0..3 {
            run.writes(1, &[Unknown]).op(2, &write(), Success);
        }
        run.doubt(2, false)
    };
    assert!(doubt(Success).unwrap().starts_with("no write at n1 succeeded after the last fault"));
    assert_eq!(doubt(failure("not the primary")), None);
}

#[test]
fn node_that_rejects_all_writes_after_a_fault_is_a_doubt_despite_contention() {
    let mut run = Recording::default();
    run.writes(1, &[Success]).op(2, &write(), Success);
    run.inject().heal().writes(1, &[Rejection, Success]);
    for _ in 0..5 {
        run.op(2, &write(), Rejection);
    }
    assert!(run.doubt(2, false).unwrap().starts_with("no write at n2 succeeded in the last 5"));
    assert_eq!(run.gaps(2, false, false)[0].starved_node, Some(NodeId(2)));
    assert_eq!(run.gaps(2, false, false)[0].cause, Cause::Rejections);

    run.op(2, &write(), Success);
    assert_eq!(run.doubt(2, false), None);
}

#[test]
fn node_gets_a_head_start_only_if_rejections_cause_its_gap() {
    let outcome = |outcomes: &[LoggedOutcome]| {
        let mut run = Recording::default();
        run.writes(1, &[Success]).op(2, &write(), Success);
        let gaps = run.inject().heal().competing_writes(outcomes).gaps(2, false, false);
        let [gap] = gaps.as_slice() else { panic!("there are {} gaps", gaps.len()) };
        (gap.is_decisive, gap.starved_node)
    };
    assert_eq!(outcome(&[Rejection, Rejection, Unknown]), (true, Some(NodeId(2))));
    assert_eq!(outcome(&[Rejection, Unknown, Unknown]), (true, Some(NodeId(2))));
    assert_eq!(outcome(&[Rejection, Rejection, Rejection, Unknown, Unknown, Unknown]), (true, None));
}

#[test]
fn long_streak_of_rejections_at_one_node_is_a_doubt_without_faults() {
    let mut run = Recording::default();
    run.op(2, &write(), Success);
    assert!(
        run.competing_writes(&[Rejection; 99]).gaps(2, false, false).is_empty(),
        "a lock may be contended"
    );

    run.competing_writes(&[Rejection]);
    assert!(run.doubt(2, false).unwrap().starts_with("no write at n2 succeeded in the last 100"));
    assert_eq!(run.gaps(2, false, false)[0].cause, Cause::RejectionsAtNode);
    assert!(run.gaps(2, false, true).is_empty(), "an application's test data may have run out");
}

#[test]
fn node_must_accept_a_write_whatever_it_does_instead() {
    let behaviours = [
        &[failure("500")][..],
        &[Unknown],
        &[Rejection],
        &[conflict()],
        &[Rejection, failure("500")],
        &[Rejection, conflict()],
    ];
    let cases = itertools::iproduct!(behaviours, [false, true], [false, true], [false, true], [false, true]);
    for (outcomes, is_program, is_application, is_scripted, has_fault) in cases {
        let mut run = Recording { is_scripted, ..Recording::default() };
        run.competing_writes(&outcomes.repeat(10));
        if has_fault {
            run.inject().heal().writes(1, &[Success]);
        }
        let gaps = run.gaps(2, is_program, is_application);
        let gap = gaps.iter().find(|gap| gap.is_decisive).expect("n2 never served");
        assert_eq!(gap.unserved_node(), Some(NodeId(2)), "{outcomes:?}");

        run.competing_writes(&[Success]);
        assert!(run.gaps(2, is_program, is_application).is_empty(), "{outcomes:?}");
    }
}

#[test]
fn node_that_never_served_is_asked_again_before_it_counts() {
    for outcome in [Rejection, conflict(), Unknown] {
        let mut run = Recording::default();
        run.inject().competing_writes(&[outcome; 5]).heal().competing_writes(&[outcome]);
        assert_eq!(run.gaps(2, true, false)[0].starved_node, Some(NodeId(2)));
        assert_eq!(run.doubt(2, true), None, "failures during a fault don't count");

        let doubt =
            "no write at n2 ever succeeded, in 3 attempts, unlike at other nodes; the last response: boom";
        assert_eq!(run.competing_writes(&[outcome; 2]).doubt(2, true).unwrap(), doubt);
    }
}

#[test]
fn node_must_serve_reads_and_each_op_that_works_elsewhere() {
    for (name, is_write, subject) in [("list", false, "read"), ("cancel", true, "`cancel`")] {
        let op = (name.to_owned(), is_write);
        let mut run = Recording::default();
        for _ in 0..10 {
            run.op(2, &op, failure("500"));
        }
        run.competing_writes(&[Success]);
        assert_eq!(run.doubt(2, false), None, "the op has worked nowhere");

        run.op(1, &op, Success);
        assert!(run.doubt(2, false).unwrap().starts_with(&format!("no {subject} at n2 ever succeeded")));
    }
}

#[test]
fn declared_standby_need_not_serve() {
    for outcome in [Rejection, conflict(), failure("500")] {
        let mut run = Recording { standbys: [NodeId(2)].into(), ..Recording::default() };
        assert!(run.competing_writes(&[outcome; 200]).gaps(2, true, false).is_empty());
    }
}

#[test]
fn node_that_says_it_is_a_replica_need_not_serve() {
    // A replica may reject a `cas`, and PostgreSQL reports a conflict if replication cancels a query.
    let mut run = Recording::default();
    run.competing_writes(&[Rejection]).inject().heal();
    run.competing_writes(&[replica(), Rejection, conflict()].repeat(200));
    run.inject().competing_writes(&[Unknown]).heal().competing_writes(&[Rejection]);
    assert!(run.gaps(2, false, false).is_empty());
}

#[test]
fn application_that_quotes_a_replica_is_not_a_replica() {
    let mut run = Recording::default();
    assert!(run.competing_writes(&[replica(); 3]).gaps(2, false, true)[0].is_decisive);
}

#[test]
fn error_during_an_election_does_not_make_a_broken_node_a_replica() {
    let mut run = Recording::default();
    run.competing_writes(&[replica()]).competing_writes(&[failure("500"); 3]);
    assert!(run.doubt(2, false).is_some());
}

#[test]
fn node_may_lose_the_few_races_before_the_data_runs_out() {
    let is_suspect = |seats| {
        let mut run = Recording::default();
        run.writes(seats, &[Success]);
        for _ in 0..20 {
            run.writes(1, &[Rejection]).op(2, &write(), Rejection);
        }
        !run.gaps(2, false, true).is_empty()
    };
    assert_eq!([is_suspect(9), is_suspect(10)], [false, true]);
}

#[test]
fn errors_do_not_exempt_a_node_that_has_accepted_a_write() {
    let mut run = Recording::default();
    run.competing_writes(&[Success]);
    run.competing_writes(&[Rejection, failure("busy")].repeat(3)).competing_writes(&[Rejection; 200]);
    assert!(run.doubt(2, false).unwrap().starts_with("no write at n2 succeeded"));
}

#[test]
fn primary_may_become_a_read_only_replica() {
    let at_replica = [replica(), Rejection].repeat(5);
    let mut run = Recording::default();
    run.competing_writes(&at_replica).inject().heal();
    run.writes(1, &at_replica).op(2, &write(), Success);
    assert_eq!(run.doubt(2, false), None);
}

#[test]
fn late_success_clears_its_node_but_not_the_whole_system() {
    for is_slow in [true, false] {
        let mut run = Recording { is_slow, ..Recording::default() };
        run.competing_writes(&[Success]).inject().heal();
        run.competing_writes(&[Rejection, conflict(), Unknown].repeat(5));
        assert_eq!(run.doubt(2, false).is_none(), is_slow);

        run.inject().heal().writes(3, &[Unknown]);
        assert!(run.doubt(2, false).unwrap().starts_with("no write succeeded after the last fault"));
    }
}

#[test]
fn node_that_grants_every_lock_late_is_a_doubt() {
    for (is_program, is_scripted) in itertools::iproduct!([false, true], [false, true]) {
        let mut run = Recording { is_slow: true, is_scripted, ..Recording::default() };
        run.competing_writes(&[Unknown, Rejection].repeat(5));
        let doubt = run.doubt(2, is_program).unwrap();
        assert!(doubt.contains("n2 granted every lock so late that it may have expired"), "{doubt}");
        assert_eq!(run.competing_writes(&[Success]).doubt(2, is_program), None);
    }
}

#[test]
fn slow_node_does_not_exempt_the_other_nodes() {
    let mut run = Recording { is_slow: true, ..Recording::default() };
    run.competing_writes(&[Unknown]).inject().heal();
    run.writes(3, &[failure("disk full")]).op(2, &write(), Success);
    assert!(run.doubt(2, false).unwrap().starts_with("no write at n1 succeeded after the last fault"));
}

#[test]
fn node_with_only_late_successes_after_a_fault_is_a_doubt() {
    let mut run = Recording { is_slow: true, ..Recording::default() };
    run.competing_writes(&[Success]).inject().heal();
    run.competing_writes(&[Unknown; 3]);
    let doubt = run.doubt(2, false).unwrap();
    assert!(doubt.starts_with("no write at n2 succeeded after the last fault"), "{doubt}");
    assert!(doubt.ends_with("the last error: boom"), "{doubt}");
}

#[test]
fn client_program_that_loses_every_race_after_a_fault_gets_a_head_start() {
    let mut run = Recording::default();
    run.competing_writes(&[Success]).inject().heal().competing_writes(&[Rejection; 10]);
    assert_eq!(run.gaps(2, true, false)[0].starved_node, Some(NodeId(2)));
}

#[test]
fn node_that_starts_losing_every_conflict_gets_a_head_start() {
    let mut run = Recording::default();
    run.competing_writes(&[Success, conflict()]);
    assert_eq!(run.gaps(2, false, false)[0].starved_node, None, "one lost race is normal");

    run.competing_writes(&[conflict(); 2]);
    assert_eq!(run.gaps(2, false, false)[0].starved_node, Some(NodeId(2)));
}

#[test]
fn short_script_may_have_only_rejected_writes_at_a_node() {
    let mut run = Recording { is_scripted: true, ..Recording::default() };
    assert!(run.competing_writes(&[Rejection; 3]).gaps(2, false, false).is_empty());
}

#[test]
fn node_that_never_served_is_named() {
    let mut run = Recording::default();
    for outcome in [Unknown, failure("404"), failure("404"), Success] {
        run.op(1, &write(), outcome);
        run.op(2, &write(), failure("404"));
        run.op(4, &write(), Success);
        run.op(4, &("login".to_owned(), false), Success);
        run.op(4, &("ping".to_owned(), false), Success);
        run.op(4, &("list".to_owned(), false), Rejection);
        run.op(5, &("login".to_owned(), false), failure("403"));
        // Failed logins don't count as failed reads, so n6 must not be reported.
        run.op(6, &("login".to_owned(), false), failure("503"));
        run.op(6, &write(), Success);
    }
    run.op(3, &write(), Unknown);
    assert_eq!(service::nodes_without_service(&run.log, Some("login")), [2, 4, 5].map(NodeId).into());
}

#[test]
fn plain_failure_is_a_rejection_if_it_alternated_with_successes() {
    let mut sold_out = Recording::default();
    sold_out
        .writes(3, &[Success, failure("seat 1 is taken"), Success])
        .writes(9, &[failure("seat 2 is taken")]);
    assert_eq!(sold_out.doubt(1, true), None);
    assert!(sold_out.doubt(1, false).is_some(), "other clients mark rejections");
    assert!(sold_out.writes(3, &[failure("token expired")]).doubt(1, true).is_some());

    // "not the primary" is a real error here, because it never alternates with successes at the same node.
    let mut no_primary = Recording::default();
    for _ in 0..3 {
        no_primary.writes(1, &[Success]).op(2, &write(), failure("not the primary"));
    }
    assert!(no_primary.inject().heal().writes(3, &[failure("not the primary")]).doubt(2, true).is_some());
}

#[test]
fn rare_error_or_different_status_is_not_a_rejection() {
    let doubt = |times, earlier, later| {
        let mut run = Recording::default();
        run.writes(times, &[Success, failure(earlier), Success]).writes(9, &[failure(later)]).doubt(1, true)
    };
    assert_eq!(doubt(3, "HTTP 409 for seat 401", "HTTP 409 for seat 402"), None);
    assert!(doubt(3, "HTTP 409", "HTTP 401").unwrap().ends_with("must add `refused`)"));
    assert!(doubt(1, "connection reset", "connection reset").is_some());
}

#[test]
fn node_that_answers_only_reads_has_stopped() {
    let read = ("list".to_owned(), false);
    let mut run = Recording::default();
    run.writes(1, &[Success]).op(2, &write(), Success);
    run.inject().heal();
    for _ in 0..3 {
        run.op(2, &write(), failure("read-only"));
        run.op(2, &read, Success);
        run.writes(1, &[Success]);
    }
    assert!(run.doubt(2, false).unwrap().starts_with("no write at n2 succeeded"));
}

#[test]
fn every_op_that_worked_is_awaited_after_the_last_fault() {
    let cancel = ("cancel".to_owned(), true);
    let mut run = Recording::default();
    run.op(1, &cancel, Success);
    run.writes(100, &[Success]).inject().heal().writes(1, &[Success]);

    for can_choose_ops in [false, true] {
        let gaps = run.gaps(1, false, can_choose_ops);
        let [gap] = gaps.as_slice() else { panic!("there are {} gaps", gaps.len()) };
        assert_eq!((gap.op.as_deref(), gap.cause), (Some("cancel"), Cause::NotInvoked));
        assert_eq!(gap.is_decisive, can_choose_ops);
    }
    run.op(1, &cancel, Success);
    assert!(run.gaps(1, false, true).is_empty());
}

#[test]
fn selling_out_during_a_fault_is_not_a_symptom() {
    let mut run = Recording::default();
    run.writes(20, &[Success, Success, failure("taken")]).inject().writes(60, &[failure("taken")]);
    assert_eq!(run.symptom(&[]), None);
    assert!(run.writes(60, &[failure("no database")]).symptom(&[]).is_some());
}

#[test]
fn errors_at_their_usual_rate_are_not_a_symptom() {
    let mut run = Recording::default();
    run.writes(50, &[Success, Unknown]).inject().writes(20, &[Success, Unknown, Unknown]);
    assert_eq!(run.symptom(&[]), None);
    let symptom = run.writes(40, &[Unknown]).symptom(&[]).unwrap();
    assert_eq!(symptom, "80 of 100 ops ended with an error, compared with 50 of 100 without faults");
}

#[test]
fn ops_that_hang_are_a_symptom() {
    let mut run = Recording::default();
    run.writes(50, &[Success, Unknown]).inject();
    assert_eq!(run.symptom(&[(NodeId(2), Duration::from_millis(20)); 4]), None);
    let symptom = run.symptom(&[(NodeId(2), Duration::from_secs(1)); 4]).unwrap();
    assert_eq!(symptom, "4 of 4 ops took more than 300 ms, compared with 0 of 100 without faults");
}

fn effective(fault: Fault, began: Time, healed: Time) -> InjectedFault {
    let effect = Some(nemesis::Effect::Observed(String::new()));
    InjectedFault { ops: 1, effect, ..InjectedFault::new(fault, began, healed) }
}

#[test]
fn leader_is_deposed_once_its_successor_has_taken_a_write() {
    let mut run = Recording::default();
    run.writes(2, &[Success]).inject().writes(2, &[Unknown]);
    let change = LeaderChange { at: run.now, leader: NodeId(2) };
    run.writes(1, &[Unknown]).op(2, &write(), Success);
    run.writes(4, &[Unknown]).heal().writes(5, &[Success]);

    let mut played = Played::default();
    let partition = Fault::Partition { grudge: Grudge::apart(NodeId(1), &cluster(3)), sever: Sever::Hold };
    played.faults.push(effective(partition, run.fault.unwrap(), run.healed.unwrap()));
    let layout = Layout::of_one_role(3, Ports::starting_at(1), Duration::ZERO);
    let supported = [Kind::Partition, Kind::Kill];
    let coverage = tried(&layout, &supported, &played, &[(NodeId(1), change)], &run.log);
    assert_eq!(
        coverage.lines(),
        [
            "tested: 1 partition; 1 failover; 4 ops at a deposed leader; 1 successful op during a fault; \
             5 successful writes after the last fault",
            "not tested: kills, restarts of a majority, overlapping faults"
        ]
    );
}

#[test]
fn deposed_leader_must_receive_a_request() {
    let doubt = |asks, seconds| {
        let mut run = Recording::default();
        run.writes(2, &[Success]).inject();
        let leaders = [(NodeId(1), LeaderChange { at: run.now, leader: NodeId(2) })];
        run.op(2, &write(), Success);
        run.writes(asks, &[Unknown]);

        let mut played = Played::default();
        let partition =
            Fault::Partition { grudge: Grudge::apart(NodeId(1), &cluster(3)), sever: Sever::Hold };
        played.faults.push(effective(partition, run.fault.unwrap(), Time::seconds(seconds)));
        silence(&Layout::of_one_role(3, Ports::starting_at(1), Duration::ZERO), &played, &leaders, &run.log)
    };
    assert!(doubt(0, 5).unwrap().starts_with("no client sent a request to n1 during the 5.0s"));
    assert_eq!([doubt(1, 5), doubt(0, 1)], [None, None]);
}

#[test]
fn kills_that_overlap_can_restart_a_majority() {
    let kill = |node, from, to| {
        effective(Fault::Kill { nodes: [NodeId(node)].into() }, Time::seconds(from), Time::seconds(to))
    };
    let mut played = Played::default();
    played.faults = vec![kill(1, 1, 2), kill(2, 3, 6), kill(3, 4, 6), kill(1, 5, 6)];
    let layout = Layout::of_one_role(3, Ports::starting_at(1), Duration::ZERO);
    let coverage = tried(&layout, &[Kind::Kill], &played, &[], &OpLog::default());
    let counts = [Fact::MAJORITY_RESTART, Fact::OVERLAP, Fact::FAILOVER].map(|fact| coverage.count(fact));
    assert_eq!(counts, [Some(1), Some(2), Some(0)]);
}
