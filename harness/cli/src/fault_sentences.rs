//! Describes faults in plain English, for readers who don't know the notation of schedules.
//!
//! For example, the step `kill all` becomes "At 1.1 s, kill all nodes. Restart them 142 ms later."

use std::fmt::{Display, Write as _};
use std::time::Duration;

use nemesis::{
    Activity, Aim, End, Fault, Favorite, Grudge, HealCue, Kind, Link, Moment, NodeId, Nodes, Reaction,
    RequestFault, Roles, Route, Sever, Shape, Start, StartCue, Step, Time, Trigger, Wait, Who,
};

const PREVIOUS_NODE: &str = "the node that the previous fault hit";

/// Describes a schedule step as instructions in English. `observed` holds the times at which a run actually
/// injected and healed the fault. `decimals` is the precision of the printed times.
pub(crate) fn instruction(
    step: &Step,
    roles: &Roles,
    observed: Option<(Time, Time)>,
    decimals: usize,
) -> String {
    let kind = step.aim.kind();
    let name = step.aim.name();
    let target = target_of_step(step, roles);
    let inject = match kind {
        _ if let Some(command) = step.aim.command() => {
            format!("run the maintenance command `{command}` on {target}")
        }
        Kind::Custom if roles.as_slice().len() == 1 => format!("inject the fault `{name}`"),
        Kind::Custom => format!("inject the fault `{name}` into {target}"),
        _ => kind.instruction(&target),
    };
    let heal = kind.heal_instruction(hits_one_node(step));
    let mut text = match (stated_start(step, observed), step.start_cue, step.start) {
        (Some(at), ..) | (None, None, Start::At(at)) => format!("At {:.decimals$} s", seconds(at)),
        (None, Some(cue), _) => after_trigger(cue),
        (None, None, Start::After(ops)) => format!("After {ops} operations"),
        (None, None, Start::When(happening)) => format!("At the event `{}`", happening.name()),
    };
    if let Some(action) = at_request(step, roles) {
        return format!("{text}, {action}");
    }
    let _ = match &step.moment {
        Some(moment) => write!(text, ", {}, then {inject}.", wait_for(moment, roles)),
        None => write!(text, ", {inject}."),
    };
    if let Some(favorite) = step.favorite {
        let node = if favorite == Favorite::Previous { PREVIOUS_NODE } else { "one follower" };
        let _ =
            write!(text, " With four or more nodes, also cut all links between followers, except to {node}.");
    }

    let Some(heal) = heal else { return text };
    // The planned duration is known only if the step has fixed start and end times, and waits for no event.
    let planned = match (step.start_cue, &step.moment, step.start, step.end) {
        (None, None, Start::At(at), End::Until(until)) => Some((at, until)),
        _ => None,
    };
    let when = match (step.heal_cue, observed.or(planned), step.end) {
        (Some(cue), ..) => after_reaction(cue),
        (None, Some((at, until)), _) => format!("{} later", length(until.since(at))),
        (None, None, End::Lasting(Wait::Exactly(span))) => format!("{} later", length(span.duration())),
        (None, None, End::Lasting(Wait::About(mean))) => format!("about {} later", length(mean.duration())),
        (None, None, End::Until(until)) => format!("at {:.decimals$} s", seconds(until)),
    };
    format!("{text} {heal} {when}.")
}

/// Describes a step that injects a fault into a request, as in "wait until api sends …". Returns `None` for
/// other steps.
fn at_request(step: &Step, roles: &Roles) -> Option<String> {
    let fault = step.request_fault()?;
    let Moment { pattern, peer, nth, .. } = step.moment.as_ref()?;
    let nodes = step.example_fault(roles)?.nodes();
    let role = roles.as_slice().iter().find(|role| *role.nodes() == nodes);
    let sender = role.map_or_else(|| roles.label(&nodes), |role| role.name().to_owned());
    let name = history::printable(pattern).replace(r"\*", "*");
    let peer = peer.as_deref().unwrap_or("another role");
    let times = if *nth == 1 { String::new() } else { format!(" {nth} times") };
    let later = match step.end {
        _ if step.sever == Some(Sever::Cut) => "immediately".to_owned(),
        End::Lasting(wait) => format!("{} later", length(wait.mean().duration())),
        End::Until(until) => format!("at {:.1} s", seconds(until)),
    };
    let action = match fault {
        RequestFault::LoseResponse => "Drop the response, and reset the connection",
        RequestFault::LoseRequest => "Drop the request, and reset the connection",
        RequestFault::Kill => "Kill the sender just before the response reaches it, and restart it",
        RequestFault::DelayRequest => "Hold the request, and deliver it",
    };
    let repeat = step.every.map(|every| format!(" Repeat this every {}.", length(every.mean().duration())));
    Some(format!(
        "wait until {sender} sends `{name}` to {peer}{times}. {action} {later}.{}",
        repeat.unwrap_or_default()
    ))
}

/// Returns the start time that the step's [`instruction`] states, as in "At 1.1 s". Returns `None` if the
/// instruction names a triggering event instead.
pub(crate) fn stated_start(step: &Step, observed: Option<(Time, Time)>) -> Option<Time> {
    match (observed, step.start_cue, step.start) {
        // Use the observed time, unless the step waits for an event such as the third sync. Those events are
        // counted from the planned time.
        (Some((began, _)), ..) if step.moment.is_none() => Some(began),
        (_, None, Start::At(at)) => Some(at),
        _ => None,
    }
}

/// Returns a fault in the past tense, such as `killed n1 and n2`.
#[cfg_attr(not(feature = "full"), expect(dead_code, reason = "only the simulator needs it"))]
pub(crate) fn in_past_tense(fault: &Fault) -> String {
    fault.kind().in_past_tense(&target_of_fault(fault, &Roles::single(fault.nodes())))
}

/// Joins items as in `a, b and c`.
pub(crate) fn and_list(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) }
}

/// Formats a duration as in `142 ms` or `1.5 s`.
pub(crate) fn length(duration: Duration) -> String {
    match duration.as_millis() {
        0 => format!("{} µs", duration.as_micros()),
        millis @ 1..1000 => format!("{millis} ms"),
        _ => format!("{:.1} s", duration.as_secs_f64()),
    }
}

fn seconds(time: Time) -> f64 {
    time.since(Time::default()).as_secs_f64()
}

/// Describes the event that a step waits for, as in ``wait for sync number 3 of `*.wal` on n2``.
fn wait_for(moment: &Moment, roles: &Roles) -> String {
    let Moment { activity, pattern, nth, node, max_wait, .. } = moment;
    let which = |noun: &dyn Display| {
        if *nth == 1 { format!("the next {noun}") } else { format!("{noun} number {nth}") }
    };
    let event = match activity {
        Activity::Output => format!("{} that contains `{pattern}`", which(&"output line")),
        Activity::Rare => format!("{} on `{pattern}`", which(&"rare operation")),
        _ if pattern == "*" => format!("{} of any file", which(activity)),
        _ => format!("{} of `{pattern}`", which(activity)),
    };
    let place = node.map_or_default(|node| format!(" on {}", label(node, roles)));
    let limit = max_wait.map_or_default(|limit| format!(" up to {}", length(limit)));
    format!("wait{limit} for {event}{place}")
}

fn after_trigger(cue: StartCue) -> String {
    let event = match cue.trigger {
        Trigger::PreviousBegan => "the previous fault begins",
        Trigger::PreviousReacted => "the cluster reacts to the previous fault",
        Trigger::PreviousHealed => "the previous fault is healed",
        Trigger::Recovered => "all nodes are serving",
        Trigger::Serving => "the healthy cluster accepts a write",
    };
    if cue.delay.is_zero() {
        format!("As soon as {event}")
    } else {
        format!("{} after {event}", length(cue.delay.duration()))
    }
}

fn after_reaction(cue: HealCue) -> String {
    let event = match cue.reaction {
        Reaction::Failover => "a write succeeds under a new leader",
        Reaction::LeaderChanged => "a new leader appears",
    };
    if cue.linger.is_zero() {
        format!("as soon as {event}")
    } else {
        format!("{} after {event}", length(cue.linger.duration()))
    }
}

fn hits_one_node(step: &Step) -> bool {
    match &step.aim {
        _ if step.hits_previous => true,
        Aim::Exactly(fault) => fault.nodes().len() == 1,
        Aim::NodeFault { who, .. } => match who {
            Who::Leader | Who::One => true,
            Who::These(nodes) => nodes.len() == 1,
            Who::Minority | Who::Majority | Who::All => false,
        },
        _ => false,
    }
}

/// Names the nodes or links of a step, followed by the fault's parameters: `the leader (jump +10s)`.
fn target_of_step(step: &Step, roles: &Roles) -> String {
    let (role, isolated) = step.target_in(roles);
    let has_role = roles.as_slice().len() > 1 && roles.get(&role).is_some();
    let in_role = if has_role { format!(" in the role {role}") } else { String::new() };
    let is_single = has_role && roles.get(&role).is_some_and(|role| role.nodes().len() == 1);
    let nodes = |who: &Who| match who {
        Who::Leader if is_single => format!("the only node{in_role}"),
        Who::Leader => format!("the leader{in_role}"),
        Who::One => format!("one node{in_role}"),
        Who::Minority => format!("a minority of the nodes{in_role}"),
        Who::Majority => format!("a majority of the nodes{in_role}"),
        Who::All => format!("all nodes{in_role}"),
        Who::These(nodes) => labels(nodes, roles),
    };
    match &step.aim {
        Aim::Exactly(fault) => target_of_fault(fault, roles),
        Aim::NodeFault { node_fault, .. } if step.hits_previous => format!("{PREVIOUS_NODE}{node_fault}"),
        Aim::NodeFault { who, node_fault } => format!("{}{node_fault}", nodes(who)),
        Aim::Membership { who } => nodes(who),
        Aim::Partition { .. } if has_role && let Some(who) = isolated => {
            format!("{} off from the others", nodes(who))
        }
        Aim::Partition { shape, .. } => {
            let sides = match shape {
                Shape::IsolateLeader => "the leader off from the other nodes",
                Shape::One => "one node off from the others",
                Shape::Halves => "the cluster in half",
                Shape::Majority => "a minority with the leader off from the majority",
                Shape::Ring => "links so that each node reaches a different majority",
                Shape::Bridge => "the cluster in two, except for one node that reaches both sides",
                Shape::OneWay => "the links of one node in one direction",
            };
            if has_role { format!("{sides}, choosing from the role {role}") } else { sides.to_owned() }
        }
        Aim::Packets { route, conditions } => {
            let links = match route {
                Route::All => "all links",
                Route::Leader => "the links of the leader",
                Route::OneNode => "the links of one node",
                Route::OneLink => "one link",
            };
            format!("{links}{in_role} ({conditions})")
        }
    }
}

fn target_of_fault(fault: &Fault, roles: &Roles) -> String {
    let arrow = |link: &Link| format!("{}→{}", label(link.from, roles), label(link.to, roles));
    let links =
        |links: Vec<_>| format!("the link{} {}", if links.len() == 1 { "" } else { "s" }, and_list(links));
    match fault {
        Fault::Partition { grudge: Grudge::Blocks(blocks), .. } => sides(blocks, roles),
        Fault::Partition { grudge: Grudge::Links(cut), .. } => links(cut.iter().map(arrow).collect()),
        Fault::Packets { links: slow, conditions } => {
            format!("{} ({conditions})", links(slow.iter().map(arrow).collect()))
        }
        Fault::Membership { node } => node.to_string(),
        _ => {
            let (node_fault, victims) = fault.node_fault().expect("every other fault harms nodes");
            format!("{}{node_fault}", labels(victims, roles))
        }
    }
}

/// Describes the sides of a partition. If there are two, the smaller comes first, as in
/// `n3 off from n1 and n2`.
fn sides(blocks: &[Nodes], roles: &Roles) -> String {
    if let [one, other] = blocks {
        let (fewer, more) = if one.len() <= other.len() { (one, other) } else { (other, one) };
        return format!("{} off from {}", labels(fewer, roles), labels(more, roles));
    }
    let groups = blocks.iter().map(|block| format!("[{}]", roles.label(block)));
    format!("the cluster into {}", and_list(groups))
}

fn label(node: NodeId, roles: &Roles) -> String {
    roles.label(&[node].into())
}

/// Lists nodes with their roles, as in `api (n1) and db (n2)`.
fn labels(nodes: &Nodes, roles: &Roles) -> String {
    and_list(nodes.iter().map(|node| label(*node, roles)))
}

#[cfg(test)]
mod tests {
    use nemesis::{NodeFault, Role, cluster};

    use super::*;

    fn one_role() -> Roles {
        Roles::single(cluster(3))
    }

    fn from_one_to_two_seconds(aim: Aim) -> Step {
        Step::once(Start::At(Time::seconds(1)), End::Until(Time::seconds(2)), aim)
    }

    #[test]
    fn observed_times_replace_the_planned_ones() {
        let step = from_one_to_two_seconds(Aim::NodeFault { who: Who::All, node_fault: NodeFault::Kill });
        let observed = (Time(1_100_000_000), Time(1_242_000_000));
        assert_eq!(
            instruction(&step, &one_role(), Some(observed), 1),
            "At 1.1 s, kill all nodes. Restart them 142 ms later."
        );
        assert_eq!(
            instruction(&step, &one_role(), None, 3),
            "At 1.000 s, kill all nodes. Restart them 1.0 s later."
        );
    }

    #[test]
    fn trigger_is_described_in_plain_english() {
        let describe = |activity, pattern: &str, nth| {
            let mut moment = Moment::random(&mut rand::rng());
            moment.activity = activity;
            moment.pattern = pattern.to_owned();
            moment.nth = nth;
            moment.max_wait = None;
            wait_for(&moment, &one_role())
        };
        assert_eq!(describe(Activity::Sync, "*", 1), "wait for the next sync of any file");
        assert_eq!(describe(Activity::Rename, "*.tmp", 3), "wait for rename number 3 of `*.tmp`");
        assert_eq!(
            describe(Activity::Output, "ready", 1),
            "wait for the next output line that contains `ready`"
        );
    }

    #[test]
    fn calls_are_counted_from_the_planned_time() {
        let mut moment = Moment::random(&mut rand::rng());
        moment.activity = Activity::Sync;
        moment.nth = 3;
        let mut step = from_one_to_two_seconds(Aim::NodeFault { who: Who::All, node_fault: NodeFault::Kill });
        step.moment = Some(moment);
        step.end = End::Lasting("183ms".parse().unwrap());

        let expected = "At 1.0 s, wait up to 1.0 s for sync number 3 of any file, then kill all nodes. \
                        Restart them 183 ms later.";
        let observed = (Time(1_400_000_000), Time(1_583_000_000));
        assert_eq!(instruction(&step, &one_role(), Some(observed), 1), expected);
        assert_eq!(instruction(&step, &one_role(), None, 1), expected);
    }

    #[test]
    fn wait_for_a_call_is_not_part_of_the_duration() {
        let mut step = from_one_to_two_seconds(Aim::NodeFault { who: Who::All, node_fault: NodeFault::Kill });
        step.moment = Some(Moment::random(&mut rand::rng()));

        let text = instruction(&step, &one_role(), None, 1);
        assert!(text.ends_with("Restart them at 2.0 s."), "{text}");
    }

    #[test]
    fn partition_names_its_smaller_side_first() {
        let grudge = Grudge::Blocks(vec![cluster(2), [NodeId(3)].into()]);
        let step = from_one_to_two_seconds(Aim::Exactly(Fault::Partition { grudge, sever: Sever::Cut }));
        let expected = "At 1.0 s, cut n3 off from n1 and n2. Heal the partition 1.0 s later.";
        assert_eq!(instruction(&step, &one_role(), None, 1), expected);
    }

    #[test]
    fn steps_name_the_role() {
        let role = |name, node| Role::new(name, [NodeId(node)].into(), &[], true);
        let roles = Roles::new(vec![role("api", 1), role("db", 2)], 1);
        let describe = |aim| instruction(&from_one_to_two_seconds(aim), &roles, None, 0);
        assert_eq!(
            describe(Aim::Exactly(Fault::Kill { nodes: cluster(2) })),
            "At 1 s, kill api (n1) and db (n2). Restart them 1.0 s later."
        );
        assert_eq!(
            describe(Aim::NodeFault { who: Who::Leader, node_fault: NodeFault::Kill }),
            "At 1 s, kill the only node in the role db. Restart it 1.0 s later."
        );
    }

    #[test]
    fn step_at_a_request_hits_only_the_sender() {
        let role = |name, node| Role::new(name, [NodeId(node)].into(), &Kind::GENERIC, true);
        let roles = Roles::new(vec![role("api", 1), role("db", 2)], 0);
        let text = "[[step]]\nat = '1s'\nevery = '4s'\nlasting = '100ms'\nfault = 'kill'\nnodes = 'api'\n\
                    on = { response = 'SELECT \\* FROM orders', peer = 'db' }";
        let step = nemesis::Schedule::parse(text, &roles).unwrap().steps.remove(0);
        let expected = "At 1 s, wait until api sends `SELECT * FROM orders` to db. Kill the sender just before the \
                        response reaches it, and restart it 100 ms later. Repeat this every 4.0 s.";
        assert_eq!(instruction(&step, &roles, None, 0), expected);
    }
}
