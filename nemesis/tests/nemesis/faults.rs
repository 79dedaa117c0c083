//! Injects every kind of fault into a simple model of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use nemesis::{
    ClockReading, DiskCounts, DiskFault, Fault, FlippedBit, Grudge, Joining, Kind, Link, LinkConditions,
    LinkCounts, Loss, NodeId, Nodes, Pace, PacketCounts, ProcessExit, ProcessStart, ProcessState, Removal,
    RequestFault, Sever, Shift, Skew, Span, StartupError, Target, cluster,
};

/// The part of the model cluster's state that healing a fault must restore. Disk damage is permanent, so it
/// is tracked in `Disks`.
#[derive(PartialEq, Default)]
struct State {
    cut: BTreeSet<Link>,
    dead: Nodes,
    still: Nodes,
    empty: Nodes,
    stepped_down: Nodes,
    conditions: BTreeMap<Link, LinkConditions>,
    skewed: BTreeMap<NodeId, Skew>,
    disk_faults: BTreeSet<(NodeId, String)>,
}

/// The state of the disks. A node with a flipped bit fails to restart.
#[derive(Default)]
struct Disks {
    flipped_bits: Nodes,
    wiped: Nodes,
    dark: Nodes,
}

#[derive(Default)]
struct Model {
    state: State,
    disks: Disks,
    calls: Vec<&'static str>,
}

impl Target for Model {
    fn partition(&mut self, links: &BTreeSet<Link>, _how: Sever) -> io::Result<()> {
        self.state.cut.extend(links);
        Ok(())
    }
    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.state.cut.retain(|link| !links.contains(link));
        Ok(links.iter().map(|link| (*link, LinkCounts::default())).collect())
    }
    fn kill(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        self.calls.push("kill");
        self.state.dead.extend(nodes);
        let death =
            |node: &NodeId| ProcessExit { node: *node, pid: 1, status: "signal 9".to_owned(), killed: true };
        Ok(nodes.iter().map(death).collect())
    }
    fn restart(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessStart>> {
        self.calls.push("restart");
        self.state.dead.retain(|node| !nodes.contains(node));
        Ok(nodes
            .difference(&self.disks.flipped_bits)
            .map(|node| ProcessStart { node: *node, pid: 2 })
            .collect())
    }
    fn startup_errors(&mut self, nodes: &Nodes) -> io::Result<Vec<StartupError>> {
        let startup_error =
            |node: &NodeId| StartupError { node: *node, words: "a checksum does not match".to_owned() };
        Ok(nodes.intersection(&self.disks.flipped_bits).map(startup_error).collect())
    }
    fn stop(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        self.calls.push("stop");
        self.state.dead.extend(nodes);
        let death =
            |node: &NodeId| ProcessExit { node: *node, pid: 1, status: "exit 0".to_owned(), killed: true };
        Ok(nodes.iter().map(death).collect())
    }
    fn remove(&mut self, node: NodeId) -> io::Result<(Removal, Vec<ProcessExit>)> {
        self.calls.push("remove");
        self.state.empty.insert(node);
        let removal = Removal { member: "1".to_owned(), led: true, took: Span::millis(3), rejected: None };
        Ok((removal, Vec::new()))
    }
    fn join(&mut self, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        self.calls.push("join");
        let joining = Joining { member: "4".to_owned(), took: Span::millis(5), learned: None, votes: true };
        Ok((self.state.empty.remove(&node).then_some(joining), vec![ProcessStart { node, pid: 2 }]))
    }
    fn transfer(&mut self, nodes: &Nodes) -> io::Result<()> {
        self.state.stepped_down.extend(nodes);
        Ok(())
    }
    fn successors(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, String>> {
        let left = std::mem::take(&mut self.state.stepped_down);
        Ok(left.intersection(nodes).map(|node| (*node, "n4".to_owned())).collect())
    }
    fn pause(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        self.state.still.extend(nodes);
        Ok(Vec::new())
    }
    fn states(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        self.calls.push("states");
        Ok(Vec::new())
    }
    fn resume(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        self.calls.push("resume");
        self.state.still.retain(|node| !nodes.contains(node));
        Ok(Vec::new())
    }
    fn cut_power(&mut self, nodes: &Nodes) -> io::Result<(Vec<ProcessExit>, BTreeMap<NodeId, Loss>)> {
        self.disks.dark.extend(nodes);
        let lost = nodes.iter().map(|node| (*node, Loss { bytes: 7, names: 0 })).collect();
        Ok((self.kill(nodes)?, lost))
    }
    fn flip_bit(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        self.calls.push("rot");
        self.disks.flipped_bits.extend(nodes);
        let flipped_bit = FlippedBit { file: "wal".to_owned(), byte: 3, bit: 1 };
        Ok(nodes.iter().map(|node| (*node, flipped_bit.clone())).collect())
    }
    fn flipped_bits_read(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        let flipped_bit = FlippedBit { file: "wal".to_owned(), byte: 3, bit: 1 };
        Ok(nodes.intersection(&self.disks.flipped_bits).map(|node| (*node, flipped_bit.clone())).collect())
    }
    fn wipe(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, Loss>> {
        self.calls.push("wipe");
        self.disks.wiped.extend(nodes);
        Ok(nodes.iter().map(|node| (*node, Loss { bytes: 7, names: 1 })).collect())
    }
    fn degrade(&mut self, links: &BTreeSet<Link>, conditions: LinkConditions) -> io::Result<()> {
        self.state.conditions.extend(links.iter().map(|link| (*link, conditions)));
        Ok(())
    }
    fn restore_links(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        self.state.conditions.retain(|link, _| !links.contains(link));
        Ok(links.iter().map(|link| (*link, PacketCounts { lost: 1, ..PacketCounts::default() })).collect())
    }
    fn skew(&mut self, nodes: &Nodes, skew: Skew) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        self.state.skewed.extend(nodes.iter().map(|node| (*node, skew)));
        Ok(nodes.iter().map(|node| (*node, ClockReading::default())).collect())
    }
    fn reset_clock(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        self.state.skewed.retain(|node, _| !nodes.contains(node));
        Ok(nodes.iter().map(|node| (*node, ClockReading { jumps: 2, ..ClockReading::default() })).collect())
    }
    fn fail_disk(&mut self, nodes: &Nodes, disk_fault: DiskFault) -> io::Result<()> {
        self.state.disk_faults.extend(nodes.iter().map(|node| (*node, format!("{disk_fault:?}"))));
        Ok(())
    }
    fn restore_disk(
        &mut self,
        nodes: &Nodes,
        disk_fault: DiskFault,
    ) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        self.calls.push("relieve");
        let disk_fault = format!("{disk_fault:?}");
        self.state.disk_faults.retain(|(node, other)| !nodes.contains(node) || *other != disk_fault);
        Ok(nodes.iter().map(|node| (*node, DiskCounts { errors: 1, ..DiskCounts::default() })).collect())
    }
}

fn n(node: u16) -> Nodes {
    [NodeId(node)].into()
}

fn links() -> BTreeSet<Link> {
    [Link::new(NodeId(1), NodeId(2))].into()
}

/// Returns sample faults of each kind, each with the JSON that a history records for it.
fn faults() -> Vec<(Fault, &'static str)> {
    let bridge = Grudge::Blocks(vec![[NodeId(1), NodeId(2)].into(), [NodeId(4), NodeId(5)].into()]);
    let conditions = LinkConditions { delay: Span::millis(40), loss: 5, ..LinkConditions::default() };
    let strobe = Skew::Strobe { by: Shift::millis(-200), every: Span::millis(20) };
    vec![
        (
            Fault::Partition { grudge: bridge, sever: Sever::Hold },
            r#"{"fault":"partition","blocks":[["n1","n2"],["n4","n5"]],"sever":"hold"}"#,
        ),
        (
            Fault::Partition { grudge: Grudge::Links(links()), sever: Sever::Cut },
            r#"{"fault":"partition","links":["n1→n2"],"sever":"cut"}"#,
        ),
        (Fault::Kill { nodes: n(2) }, r#"{"fault":"kill","nodes":["n2"]}"#),
        (Fault::Pause { nodes: n(3) }, r#"{"fault":"pause","nodes":["n3"]}"#),
        (Fault::Power { nodes: n(1) }, r#"{"fault":"power","nodes":["n1"]}"#),
        (
            Fault::Packets { links: links(), conditions },
            r#"{"fault":"packets","links":["n1→n2"],"weather":{"delay":"40ms","loss":5}}"#,
        ),
        (
            Fault::Clock { nodes: n(1), skew: Skew::Jump { by: Shift::millis(2_500) } },
            r#"{"fault":"clock","nodes":["n1"],"skew":{"jump":"+2.5s"}}"#,
        ),
        (
            Fault::Clock { nodes: n(1), skew: Skew::Drift { percent: -20 } },
            r#"{"fault":"clock","nodes":["n1"],"skew":{"drift":-20}}"#,
        ),
        (
            Fault::Clock { nodes: n(1), skew: strobe },
            r#"{"fault":"clock","nodes":["n1"],"skew":{"strobe":"-200ms","every":"20ms"}}"#,
        ),
        (
            Fault::SlowDisk { nodes: n(1), pace: Pace::Sync(Span::millis(40)) },
            r#"{"fault":"slow-disk","nodes":["n1"],"pace":"40ms"}"#,
        ),
        (
            Fault::SlowDisk { nodes: n(1), pace: Pace::Stuck },
            r#"{"fault":"slow-disk","nodes":["n1"],"pace":"stuck"}"#,
        ),
        (Fault::FullDisk { nodes: n(1) }, r#"{"fault":"full-disk","nodes":["n1"]}"#),
        (Fault::FailedSync { nodes: n(1) }, r#"{"fault":"failed-sync","nodes":["n1"]}"#),
        (Fault::BitFlip { nodes: n(1) }, r#"{"fault":"bit-flip","nodes":["n1"]}"#),
        (Fault::Wipe { nodes: n(1) }, r#"{"fault":"wipe","nodes":["n1"]}"#),
        (Fault::Restart { nodes: n(1) }, r#"{"fault":"restart","nodes":["n1"]}"#),
        (Fault::Membership { node: NodeId(2) }, r#"{"fault":"membership","node":"n2"}"#),
        (Fault::Transfer { nodes: n(1) }, r#"{"fault":"transfer","nodes":["n1"]}"#),
    ]
}

#[test]
fn faults_have_the_names_of_their_kinds() {
    let kinds: BTreeSet<Kind> = faults().iter().map(|(fault, _)| fault.kind()).collect();
    assert_eq!(kinds, Kind::GENERIC.into());
    for (fault, json) in faults() {
        assert!(json.contains(&format!("\"fault\":\"{}\"", fault.kind())), "{json}");
        assert!(fault.to_string().starts_with(fault.kind().name()), "{fault}");
    }
}

#[test]
fn system_specific_faults_are_stored_by_name_and_rejected_by_a_target() {
    for (fault, name) in [
        (Fault::Maintenance { nodes: n(1), command: Some("compact".to_owned()) }, "maintenance"),
        (Fault::Request { kind: RequestFault::LoseResponse, nodes: n(1), hit: Some(7) }, "lose-response"),
        (Fault::Custom { name: "drain".to_owned(), nodes: n(1) }, "drain"),
    ] {
        let json = serde_json::to_string(&fault).unwrap();
        assert_eq!(json, format!(r#"{{"fault":"{name}","nodes":["n1"]}}"#));
        assert!(serde_json::from_str::<Fault>(&json).is_err(), "{json}");
        assert_eq!(fault.to_string(), format!("{name} n1"));

        let error = fault.inject(&mut Model::default()).unwrap_err();
        assert_eq!(error.to_string(), format!("this target does not support `{name}`"));
    }
}

#[test]
fn heal_restores_the_state() {
    let mut model = Model::default();
    for (fault, _) in faults() {
        fault.inject(&mut model).unwrap();
        assert!(model.state != State::default(), "{fault} changed nothing");
        fault.heal(&mut model).unwrap();
        assert!(model.state == State::default(), "{fault} was not healed completely");
    }
}

#[test]
fn faults_round_trip_as_json() {
    for (fault, expected) in faults() {
        let json = serde_json::to_string(&fault).unwrap();
        assert_eq!(json, expected);
        assert_eq!(serde_json::from_str::<Fault>(&json).unwrap(), fault);
    }
}

#[test]
fn disk_is_changed_only_while_its_node_is_down() {
    for (fault, change) in [(Fault::BitFlip { nodes: n(1) }, "rot"), (Fault::Wipe { nodes: n(1) }, "wipe")] {
        let mut model = Model::default();
        let injected = fault.inject(&mut model).unwrap();
        fault.heal(&mut model).unwrap();
        assert_eq!(model.calls, ["kill", change, "restart"], "{fault}");
        assert!(injected.deaths[0].killed);
    }
}

#[test]
fn disk_is_repaired_before_its_node_is_restarted() {
    for fault in [Fault::FullDisk { nodes: n(1) }, Fault::FailedSync { nodes: n(1) }] {
        let mut model = Model::default();
        fault.inject(&mut model).unwrap();
        let healed = fault.heal(&mut model).unwrap();
        assert_eq!(model.calls, ["relieve", "restart"], "{fault}");
        assert_eq!((healed.disks[&NodeId(1)].errors, healed.births.len()), (1, 1));
    }
    let mut model = Model::default();
    let slow = Fault::SlowDisk { nodes: n(1), pace: Pace::Stuck };
    slow.inject(&mut model).unwrap();
    slow.heal(&mut model).unwrap();
    assert_eq!(model.calls, ["relieve"], "a slow disk ends no node");
}

#[test]
fn startup_failure_is_evidence() {
    let mut model = Model::default();
    let flip = Fault::BitFlip { nodes: cluster(2) };
    let injected = flip.inject(&mut model).unwrap();
    let healed = flip.heal(&mut model).unwrap();
    assert_eq!(injected.flipped_bits.len(), 2);
    assert!(healed.births.is_empty());
    assert_eq!(healed.startup_errors[0].words, "a checksum does not match");
    let json = serde_json::to_value(&healed).unwrap();
    assert_eq!(json["refusals"][1]["node"], "n2");
    assert_eq!(serde_json::from_value::<nemesis::Evidence>(json).unwrap(), healed);
}

#[test]
fn restart_stops_and_starts_a_node() {
    let mut model = Model::default();
    let restart = Fault::Restart { nodes: n(1) };
    assert_eq!(restart.inject(&mut model).unwrap().deaths[0].status, "exit 0");
    assert_eq!(restart.heal(&mut model).unwrap().births.len(), 1);
    assert_eq!(model.calls, ["stop", "restart"]);
}

#[test]
fn membership_names_the_old_and_the_new_member() {
    let mut model = Model::default();
    let membership = Fault::Membership { node: NodeId(1) };
    let removal = membership.inject(&mut model).unwrap();
    let joining = membership.heal(&mut model).unwrap();
    assert_eq!(model.calls, ["remove", "join"]);
    let json = serde_json::to_value(&removal).unwrap();
    assert_eq!(json["removals"]["n1"], serde_json::json!({ "member": "1", "led": true, "took": "3ms" }));
    assert_eq!(serde_json::from_value::<nemesis::Evidence>(json).unwrap(), removal);
    let json = serde_json::to_value(&joining).unwrap();
    assert_eq!(json["joinings"]["n1"], serde_json::json!({ "member": "4", "took": "5ms", "votes": true }));
    assert_eq!(serde_json::from_value::<nemesis::Evidence>(json).unwrap(), joining);
    // Healing again adds no member, because the node has already rejoined.
    assert_eq!(membership.heal(&mut model).unwrap().joinings, [].into());
}

#[test]
fn pause_reads_states_before_it_resumes() {
    let mut model = Model::default();
    let pause = Fault::Pause { nodes: n(1) };
    pause.inject(&mut model).unwrap();
    pause.heal(&mut model).unwrap();
    assert_eq!(model.calls, ["states", "resume"]);
}

/// A target that implements only the trait's required methods.
struct Bare;

impl Target for Bare {
    fn partition(&mut self, _links: &BTreeSet<Link>, _how: Sever) -> io::Result<()> {
        Ok(())
    }
    fn heal_partition(&mut self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        Ok(BTreeMap::new())
    }
    fn kill(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        Ok(Vec::new())
    }
    fn restart(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessStart>> {
        Ok(Vec::new())
    }
    fn pause(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        Ok(Vec::new())
    }
    fn states(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        Ok(Vec::new())
    }
    fn resume(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        Ok(Vec::new())
    }
}

#[test]
fn unsupported_fault_is_an_error() {
    for (fault, _) in faults() {
        let rejected = fault.inject(&mut Bare).err().map(|error| error.kind());
        let basic = [Kind::Partition, Kind::Kill, Kind::Pause].contains(&fault.kind());
        let expected = (!basic).then_some(io::ErrorKind::Unsupported);
        assert_eq!(rejected, expected, "{fault}");
    }
}
