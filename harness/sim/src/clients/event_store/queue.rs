//! The `queue` workload on a consumer group.
//!
//! An enqueue atomically writes an order and its payment to two new streams. The group's consumers receive
//! the events of all order streams, and check that each order has its payment. A follower redirects consumers
//! to the leader.

use checker::Checker;
use events::group::{Change, Definition, GroupId, GroupSettings, Start, Strategy};
use events::{Command, Condition, Expected, MultiAppend, NewEvent, Reply, State, Store, View};
use history::{Completion, Invocation, Key, Operation as _, Outcome};
use raft::Bugs;
use rand::RngExt;
use rand::seq::IndexedRandom as _;
use replica::Call;
use serde_json::Value;
use workload::store::{InvalidResponse, unanswered};
use workload::{Generator, Workload};

use super::id;
use crate::system::{Next, Responder, Simulated};

/// Adapts the `queue` workload to a consumer group. Ops are inspected in their serialized history form.
#[derive(Clone)]
pub(crate) struct OnGroup<W>(pub(crate) W);

impl<W: Workload> Workload for OnGroup<W> {
    type Op = W::Op;
    type Ret = W::Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = W::Op, Ret = W::Ret>> {
        self.0.generator(seed)
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<W::Op, W::Ret>>> {
        self.0.checkers()
    }
}

/// The client's state while a call is in flight.
#[derive(Clone, Debug)]
pub(crate) enum Open {
    /// Writing one log entry of an enqueue. `rest` holds the remaining entries, and `is_begun` is true if an
    /// earlier entry was written.
    Enqueuing { rest: Vec<MultiAppend>, is_begun: bool },
    /// Making a consumer call. A call follows at most one redirect.
    Consuming { is_redirected: bool },
    /// Creating the consumer group or replaying its parked events. The consumer then retries its call.
    Changing,
}

fn group_id() -> GroupId {
    GroupId::new("$ce-order", "workers")
}

/// Creates a group that checkpoints often, so that a failover exposes an incorrect checkpoint.
fn new_group(rng: &mut impl RngExt) -> Change {
    let strategies = [Strategy::RoundRobin, Strategy::DispatchToSingle, Strategy::Pinned];
    let settings = GroupSettings {
        start: Start::At(0),
        resolves_links: true,
        strategy: *strategies.choose(rng).expect("there are strategies"),
        timeout_ms: 1000,
        max_retries: 2,
        checkpoint_after_ms: 100,
        ..GroupSettings::default()
    };
    Change::Create { definition: Definition::new(group_id(), settings), start: 0 }
}

fn order_with_payment(message: u64) -> MultiAppend {
    let mut append = MultiAppend::default();
    for category in ["order", "payment"] {
        let stream = format!("{category}-{message}");
        let event = NewEvent { id: id(message), kind: category.into(), ..NewEvent::default() };
        append.events.push((stream.clone().into(), event));
        append.conditions.push((stream.into(), Condition::Expected(Expected::NoStream)));
    }
    append
}

/// Returns the call that writes the first of `entries`, and the client state that holds the rest.
fn enqueue(mut entries: Vec<MultiAppend>, is_begun: bool) -> (Call<()>, Open) {
    let command = Command::MultiAppend(entries.remove(0)).encode(None);
    (Call::Write { request: None, command }, Open::Enqueuing { rest: entries, is_begun })
}

impl<W: Workload + Clone> Simulated for OnGroup<W> {
    type Machine = Store;
    type Open = Open;
    const HAS_BACKGROUND: bool = true;
    const ENDS_WITH_DRAIN: bool = true;

    fn begin(&self, op: &W::Op, _: Option<&Key>, bugs: Bugs) -> (Call<()>, Open) {
        let Invocation { f, value } = op.invocation();
        match value.as_u64().filter(|_| f == "enqueue") {
            Some(message) => enqueue(order_with_payment(message).entries(bugs), false),
            None => (Call::Stale(()), Open::Consuming { is_redirected: false }),
        }
    }

    fn answered(
        &self,
        op: &W::Op,
        _: Option<&Key>,
        open: Open,
        _: bool,
        outcome: replica::CallOutcome<Reply>,
        responder: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        let reply = match (outcome, &open) {
            (replica::CallOutcome::Done(reply), _) => reply,
            (replica::CallOutcome::Failed(why), _) => {
                let is_begun = matches!(open, Open::Enqueuing { is_begun: true, .. });
                return Ok(Next::Over(unanswered(is_begun, why.to_string())));
            }
            (replica::CallOutcome::Unknown(why), _) => {
                return Ok(Next::Over(unanswered(matches!(open, Open::Enqueuing { .. }), why.to_string())));
            }
            (other, _) => return Err(InvalidResponse(format!("{other:?}"))),
        };
        match (open, reply, responder) {
            (Open::Enqueuing { rest, .. }, Reply::Done { .. }, _) if rest.is_empty() => {
                ok(op, op.invocation().value)
            }
            (Open::Enqueuing { rest, .. }, Reply::Done { .. }, _) => {
                let (call, open) = enqueue(rest, true);
                Ok(Next::Again(call, open))
            }
            // Retry the consumer call even if the change was rejected, because another client may have
            // created the group first.
            (Open::Changing, ..) => Ok(Next::Again(Call::Stale(()), Open::Consuming { is_redirected: true })),
            (Open::Consuming { is_redirected }, Reply::View(view), Some(responder)) => {
                consume(op, is_redirected, &view, responder)
            }
            (Open::Consuming { .. }, _, None) => Ok(fail("the connection broke")),
            (_, other, _) => Err(InvalidResponse(format!("{other:?}"))),
        }
    }
}

fn ok<W: Simulated>(op: &W::Op, value: Value) -> Result<Next<W>, InvalidResponse> {
    let ret = op
        .read_completion(&Completion { value, result: None })
        .map_err(|why| InvalidResponse(why.to_string()))?;
    Ok(Next::Over(Outcome::Ok(ret)))
}

fn fail<W: Simulated>(why: &str) -> Next<W> {
    Next::Over(Outcome::Fail(why.to_owned()))
}

/// Executes a consumer's op on the node that responded.
fn consume<W: Simulated<Machine = Store, Open = Open>>(
    op: &W::Op,
    is_redirected: bool,
    view: &View,
    Responder { process, disk, background }: Responder<'_, Store>,
) -> Result<Next<W>, InvalidResponse> {
    let consumers = &mut background
        .ok_or_else(|| InvalidResponse("the node has no consumer groups".to_owned()))?
        .consumers;
    if !consumers.leads() {
        let leader = consumers.leader.filter(|_| !is_redirected);
        let redirect =
            |leader| Next::Elsewhere(leader, Call::Stale(()), Open::Consuming { is_redirected: true });
        return Ok(leader.map_or_else(|| fail("not the leader"), redirect));
    }
    let change = |change: Change| {
        Ok(Next::Again(Call::Write { request: None, command: change.encode() }, Open::Changing))
    };
    let Invocation { f, value } = op.invocation();
    match (f.as_str(), value.as_u64()) {
        ("dequeue", _) => {}
        ("ack", Some(message)) => {
            let sent = consumers.acknowledge(process, message);
            return sent.map_or_else(|| Ok(fail("the connection is gone")), |()| ok(op, value));
        }
        ("close", _) => {
            consumers.disconnect(process);
            return ok(op, Value::Null);
        }
        _ => return Ok(fail("this client has no such op")),
    }

    let view = &consumers.latest_view(view);
    let Some(group) = view.group(&group_id()) else { return change(new_group(&mut consumers.rng)) };
    let parked = group.parked(view);
    if !parked.is_empty() && consumers.rng.random_ratio(1, 16) {
        return change(Change::Replay { id: group_id(), until: parked.end });
    }
    let received = consumers.receive(process, (view, group), disk);
    consumers.check_parked()?;
    let (id, order) = match received {
        Ok(Some(received)) => received,
        Ok(None) if parked.is_empty() => return ok(op, Value::Null),
        Ok(None) => return change(Change::Replay { id: group_id(), until: parked.end }),
        Err(why) if disk.has_flipped_bit(&wal::attachment::file_name(why.number)) => {
            return Ok(fail(&why.to_string()));
        }
        Err(why) => return Err(InvalidResponse(format!("{why}, although no fault damaged the file"))),
    };
    let message = order.and_then(|order| u64::try_from(u128::from_be_bytes(order.sent.id.0)).ok());
    let message = message.ok_or_else(|| InvalidResponse("a link doesn't point to an order".to_owned()))?;
    if view.state(format!("payment-{message}").as_bytes()) == State::Missing {
        return Err(InvalidResponse(format!(
            "order-{message}, although payment-{message} of the same append is missing"
        )));
    }
    consumers.hold(process, message, id);
    ok(op, message.into())
}
