//! End-to-end runs of a small gossip protocol, with in-memory nodes and a simulated clock.

use std::collections::BTreeSet;
use std::ops::Range;
use std::{io, mem};

use checker::Budget;
use history::NodeId;
use serde_json::{Value, json};

use crate::driver::{
    DriverSettings, Entry, Event, Fate, Fault, FaultKind, MILLISECOND, Place, PlannedFault, Record, Results,
    SECOND, Script, Sent, Workload, check, run,
};

const GOSSIP_INTERVAL: u64 = 500 * MILLISECOND;

/// Three in-memory nodes that send each new value to their peers once. If `retry` is set, they also resend
/// all their values periodically.
#[derive(Default)]
struct Gossip {
    retry: bool,
    /// The time at which n0 starts reading its input.
    slow_start: u64,
    /// A request type that all nodes ignore.
    ignored: &'static str,
    /// The time range in which all nodes ignore `broadcast` requests.
    outage: Range<u64>,
    now: u64,
    nodes: [Node; 3],
    events: Vec<(usize, Event)>,
}

#[derive(Default)]
struct Node {
    values: BTreeSet<u64>,
    inbox: Vec<Value>,
    is_running: bool,
}

impl Gossip {
    fn send(&mut self, node: usize, dest: &str, body: &Value) {
        let line = format!("{}\n", json!({ "src": format!("n{node}"), "dest": dest, "body": body }));
        // Split the line into chunks, because a read from a real pipe may return a partial line.
        self.events.extend(line.as_bytes().chunks(40).map(|part| (node, Event::Stdout(part.to_vec()))));
    }

    fn spread(&mut self, node: usize, values: &Value) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            self.send(node, &format!("n{other}"), &json!({ "type": "gossip", "values": values }));
        }
    }

    fn handle(&mut self, node: usize, message: &Value) {
        let body = &message["body"];
        let values = &mut self.nodes[node].values;
        let kind = body["type"].as_str().unwrap();
        let mut reply = json!({ "type": format!("{kind}_ok"), "in_reply_to": body["msg_id"] });
        match kind {
            _ if kind == self.ignored => return,
            "broadcast" if self.outage.contains(&self.now) => return,
            "gossip" => {
                return values.extend(body["values"].as_array().unwrap().iter().filter_map(Value::as_u64));
            }
            "generate" => reply["id"] = json!(self.now.min(3 * SECOND)),
            "read" => reply["messages"] = json!(values),
            "broadcast" => {
                values.extend(body["message"].as_u64());
                self.spread(node, &json!([body["message"]]));
            }
            _ => {}
        }
        self.send(node, message["src"].as_str().unwrap(), &reply);
    }
}

impl Place for Gossip {
    fn now(&self) -> u64 {
        self.now
    }

    fn start(&mut self, node: usize) -> io::Result<()> {
        self.events.push((node, Event::Stderr(b"no line end".to_vec())));
        self.resume(node)
    }

    fn kill(&mut self, node: usize) -> io::Result<()> {
        self.nodes[node] = Node::default();
        self.events.retain(|(other, _)| *other != node);
        Ok(())
    }

    fn pause(&mut self, node: usize) -> io::Result<()> {
        self.nodes[node].is_running = false;
        Ok(())
    }

    fn resume(&mut self, node: usize) -> io::Result<()> {
        assert!(!mem::replace(&mut self.nodes[node].is_running, true));
        Ok(())
    }

    fn write(&mut self, node: usize, line: &[u8]) -> io::Result<()> {
        let is_starting = node == 0 && self.now < self.slow_start;
        assert!(
            !is_starting || self.nodes[node].inbox.is_empty(),
            "only `init` is written to a node that is starting"
        );
        self.nodes[node].inbox.push(serde_json::from_slice(line)?);
        Ok(())
    }

    fn backlog(&self, _: usize) -> usize {
        0
    }

    fn close_input(&mut self, _: usize) {}

    fn wait(&mut self, until: u64) -> io::Result<Vec<(usize, Event)>> {
        let running: Vec<usize> = (0..self.nodes.len())
            .filter(|node| self.nodes[*node].is_running && (*node > 0 || self.now >= self.slow_start))
            .collect();
        for &node in &running {
            for message in &mem::take(&mut self.nodes[node].inbox) {
                self.handle(node, message);
            }
        }
        if self.events.is_empty() {
            let tick = (self.now + 1).next_multiple_of(GOSSIP_INTERVAL);
            self.now = until.clamp(self.now, tick);
            if self.retry && self.now == tick {
                for node in running {
                    self.spread(node, &json!(self.nodes[node].values));
                }
            }
        }
        Ok(mem::take(&mut self.events))
    }
}

fn settings(seed: u64, nemesis: &[FaultKind]) -> DriverSettings {
    let mut settings = DriverSettings::new(Workload::Broadcast, 3);
    settings.seed = seed;
    settings.nemesis = nemesis.to_vec();
    settings.time_limit = 20 * SECOND;
    settings.nemesis_interval = SECOND;
    settings.rate = 10.0;
    settings
}

fn play(settings: &DriverSettings, script: &Script, retry: bool) -> (Record, Results) {
    let record = run(settings, script, &mut Gossip { retry, ..Gossip::default() }, &mut ()).unwrap();
    let results = check(settings, &record, &Budget::default());
    (record, results)
}

fn with_fault(fault: Fault) -> Script {
    let mut script = Script::default();
    script.faults.push(PlannedFault::new(5 * SECOND, 15 * SECOND, fault));
    script
}

fn messages(record: &Record) -> impl Iterator<Item = &Sent> {
    record
        .journal
        .entries
        .iter()
        .filter_map(|entry| if let Entry::Message(sent) = entry { Some(sent) } else { None })
}

#[test]
fn gossip_survives_all_faults_only_with_retries() {
    for seed in 0..3 {
        let mut settings = settings(seed, &[FaultKind::ALL, &[FaultKind::Duplicates]].concat());
        settings.strict = true;
        let verdict = |retry| play(&settings, &Script::draw(&settings), retry).1.verdict.word();
        assert_eq!((verdict(true), verdict(false)), ("valid", "invalid"), "seed {seed}");
    }
}

#[test]
fn recorded_script_repeats_the_run() {
    for seed in 0..5 {
        let settings = settings(seed, &[FaultKind::ALL, &[FaultKind::Kill]].concat());
        let (first, _) = play(&settings, &Script::draw_mixed(&settings), true);
        let saved = serde_json::to_string(&first.script).unwrap();
        let (second, _) = play(&settings, &serde_json::from_str(&saved).unwrap(), true);
        assert!(first == second, "seed {seed}");
    }
}

#[test]
fn generated_case_ends_soon_after_its_first_violation() {
    // The `Gossip` nodes generate the same ID for every request after 3 s, which violates uniqueness.
    let mut settings = settings(0, &[]);
    settings.workload = Workload::UniqueIds;
    settings.reads_back = true;
    let (record, results) = play(&settings, &with_fault(Fault::Isolate), true);
    assert_eq!(results.verdict.word(), "invalid");
    assert!(record.history.attempts.last().unwrap().invoked.time < 5 * SECOND);
    assert!(record.script.faults.iter().all(|fault| fault.until < 5 * SECOND));
}

#[test]
fn only_the_last_read_counts_by_maelstroms_rules() {
    // The cut makes n0 miss n1's values. Maelstrom's rules don't notice, because the last read goes to n2.
    let script = with_fault(Fault::Cut { links: vec![(NodeId(1), NodeId(0))] });
    let mut settings = settings(1, &[]);
    let (_, results) = play(&settings, &script, false);
    assert!(results.verdict.reason().unwrap().contains("read at n0"), "{:?}", results.verdict);

    settings.needs_safety = false;
    let (_, results) = play(&settings, &script, false);
    assert_eq!(results.verdict.word(), "valid");
    assert!(results.stricter[0].sentence.contains("read at n0"), "{:?}", results.stricter);
}

#[test]
fn statistics_match_the_protocol() {
    let mut settings = settings(1, &[]);
    settings.latency = 100 * MILLISECOND;
    settings.rate = 100.0;
    let (record, results) = play(&settings, &Script::default(), false);
    assert!((1900..2100).contains(&results.ops.count), "{:?}", results.ops);
    assert_eq!(record.journal.servers.sent, 2 * results.by_f["broadcast"].count);
    assert!((95..=100).contains(&results.set.unwrap().latency(100).unwrap()));
}

#[test]
fn message_faults_affect_only_node_traffic_until_healed() {
    type IsAffected<'a> = &'a dyn Fn(&Sent) -> bool;
    let late = |sent: &Sent| sent.arrived > Some(sent.time);
    let cases: [(Fault, IsAffected<'_>); 4] = [
        (Fault::Isolate, &|sent| sent.fate == Fate::Cut),
        (Fault::Loss { percent: 30 }, &|sent| sent.fate == Fate::Lost),
        (Fault::Duplicates { percent: 30, max_delay: SECOND }, &|sent| sent.fate == Fate::Duplicate),
        (Fault::Late { percent: 30, max_delay: SECOND }, &late),
    ];
    for (fault, is_affected) in cases {
        let (record, _) = play(&settings(1, &[]), &with_fault(fault.clone()), true);
        let affected: Vec<&Sent> = messages(&record).filter(|sent| is_affected(sent)).collect();
        assert!(affected.len() > 20, "{fault}");
        assert!(
            affected
                .iter()
                .all(|sent| &*sent.kind == "gossip" && (5 * SECOND..=15 * SECOND).contains(&sent.time))
        );
    }
}

#[test]
fn killed_node_is_set_up_again_and_costs_availability() {
    let mut settings = settings(1, &[]);
    settings.availability = Some(1.0);
    let (record, results) = play(&settings, &with_fault(Fault::Kill { node: NodeId(1) }), true);
    let setups =
        messages(&record).filter(|sent| &*sent.dest == "n1" && ["init", "topology"].contains(&&*sent.kind));
    assert_eq!(setups.map(|sent| sent.time / SECOND).collect::<Vec<_>>(), [0, 0, 15, 15]);
    assert!(results.verdict.reason().unwrap().contains("no reply within 5 s"), "{:?}", results.verdict);
    assert_eq!(results.workload.word(), "valid");
}

#[test]
fn gossip_waits_until_a_slow_node_knows_its_name() {
    let mut place = Gossip { retry: true, slow_start: 3 * SECOND, ..Gossip::default() };
    let settings = settings(1, &[]);
    let record = run(&settings, &Script::default(), &mut place, &mut ()).unwrap();
    assert!(
        messages(&record)
            .any(|sent| &*sent.kind == "gossip" && &*sent.dest == "n0" && sent.time < record.began)
    );
    assert_eq!(check(&settings, &record, &Budget::default()).verdict.word(), "valid");
}

#[test]
fn gossip_of_a_silent_node_is_not_blamed_on_a_buffer() {
    let mut place = Gossip { retry: true, ignored: "topology", ..Gossip::default() };
    let settings = settings(1, &[]);
    let record = run(&settings, &Script::default(), &mut place, &mut ()).unwrap();
    let verdict = check(&settings, &record, &Budget::default()).verdict;
    assert!(verdict.reason().unwrap().contains("`topology` within 10 s: expected the line"), "{verdict:?}");
}

#[test]
fn run_is_extended_to_distinguish_slow_from_stuck() {
    let mut settings = settings(1, &[]);
    settings.needs_progress = true;
    for (recovery, last_op, verdict) in
        [(0, 15..21, "valid"), (60, 60..70, "valid"), (1000, 75..80, "invalid")]
    {
        let mut place = Gossip { outage: 15 * SECOND..recovery * SECOND, ..Gossip::default() };
        let record = run(&settings, &Script::default(), &mut place, &mut ()).unwrap();
        let end = record.script.ops.as_ref().unwrap().last().unwrap().time / SECOND;
        assert!(last_op.contains(&end), "{end}");
        assert_eq!(check(&settings, &record, &Budget::default()).verdict.word(), verdict);
    }
}

#[test]
fn last_line_of_a_log_needs_no_line_end() {
    let (record, _) = play(&settings(1, &[]), &Script::default(), false);
    let is_kept = |entry: &&Entry| matches!(entry, Entry::Log(line) if line.text == "no line end");
    assert_eq!(record.journal.entries.iter().filter(is_kept).count(), 3);
}

#[test]
fn run_without_ops_is_unknown() {
    let mut settings = settings(1, &[]);
    settings.rate = 0.0;
    assert_eq!(play(&settings, &Script::default(), true).1.verdict.word(), "unknown");
}

#[test]
fn clients_wait_for_a_node_that_was_killed_near_the_end() {
    let settings = settings(1, &[]);
    let mut script = Script::default();
    script.faults.push(PlannedFault::new(17 * SECOND, 18 * SECOND, Fault::Kill { node: NodeId(1) }));
    let (record, _) = play(&settings, &script, true);

    // The client of n1 waits 5 s for a reply from the killed process, so its first request to the restarted
    // process comes after the time limit.
    let ops = record.script.ops.as_ref().unwrap();
    let first_after_restart = ops.iter().find(|op| op.client == 1 && op.time > 18 * SECOND).unwrap();
    assert!(first_after_restart.time > settings.time_limit);
    assert_eq!(record.outage, None);
}

#[test]
fn op_that_is_never_served_after_the_last_fault_is_unknown() {
    let settings = settings(1, &[]);
    let script = with_fault(Fault::Pause { node: NodeId(1) });
    for (recovery, reason) in [
        (50, None),
        (1000, Some("no `broadcast` was served after the last fault, although clients continued for 60 s")),
    ] {
        let mut place = Gossip { retry: true, outage: 10 * SECOND..recovery * SECOND, ..Gossip::default() };
        let record = run(&settings, &script, &mut place, &mut ()).unwrap();
        assert_eq!(check(&settings, &record, &Budget::default()).verdict.reason(), reason);
    }
}
