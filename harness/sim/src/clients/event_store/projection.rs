//! The simulated `projection` workload: transfers, and a Rust projection that computes balances.
//!
//! Unlike real runs, it also upcasts events from an old schema version, emits two events per transfer, and
//! repeatedly replaces the projection with a new version.

use checker::projection::{ALL, Op, Ret, Transfer};
use events::{Append, Archive, Command, Event, EventId, Expected, NewEvent, Reply, Store, View, Write};
use history::{Key, Outcome};
use projections::registry::{Change, Entry, Named, Registry};
use projections::{Changes, Codes, Projection, Value, Version};
use raft::Wall;
use replica::Call;
use serde_json::json;
use workload::Transfers;
use workload::store::{InvalidResponse, unanswered};

use super::on_disk::{OnDisk, ReadError};
use super::read_models::ReadModels;
use crate::system::{Next, Responder, Simulated};

/// The projection's name, and the first line of its definition.
pub(super) const NAME: (&str, &str) = ("balances", "name = 'balances'\n");
/// A rule-based projection that emits no events.
const SUMS: &str = "name = 'sums'
[[rule]]
type = 'transferred'
key = 'data.0'
sum.paid = 'data.2'
count = 'payments'";
/// An alternative definition of `sums` that tests skipping. For a transfer without metadata, the second rule
/// fails after it has added the amount, so skipping the event must undo that addition.
pub(super) const SKIPPING: &str = "name = 'sums'
[[rule]]
type = 'transferred'
key = 'data.0'
count = 'payments'
[[rule]]
type = 'transferred'
on_error = 'skip'
key = 'data.0'
sum.paid = 'data.2'
append.versions = 'metadata'";
/// The event type of a transfer.
pub(super) const TRANSFERRED: &str = "transferred";
/// The metadata that marks a transfer in the old schema, whose amount excludes a fee of 1.
const OLD: &str = "1";

/// About one in this many queries also changes a projection's definition or status. This is kept rare because
/// each new version replays all events.
const CHANGED_EVERY: u64 = 25;

/// A projection that computes account balances, and emits two receipts per transfer.
struct Balances;

/// Returns the Rust projections that are registered on simulated servers.
pub(super) fn codes() -> Codes {
    Codes::default().with(NAME.0, Balances)
}

impl Projection for Balances {
    fn apply(&self, event: &Event, changes: &mut Changes<'_>) -> Result<(), String> {
        if event.sent.kind != TRANSFERRED {
            return Ok(());
        }
        let Transfer { from, to, amount, .. } = transfer_of(event).ok_or("this is no transfer")?;
        changes.add(from.as_str(), "balance", -i64::from(amount));
        changes.add(to.as_str(), "balance", amount);
        changes.set(to.as_str(), "latest", event.stamp.0);
        changes.emit("payer-receipt", &event.position)?;
        changes.emit("receiver-receipt", &event.position)
    }

    fn upcast(&self, event: &Event) -> Result<Option<Event>, String> {
        if event.sent.kind != TRANSFERRED || event.sent.metadata != OLD {
            return Ok(None);
        }
        let old = transfer_of(event).ok_or("this is no transfer")?;
        let sent = NewEvent { data: data_of(&old, old.amount + 1), ..event.sent.clone() };
        Ok(Some(Event { sent, ..event.clone() }))
    }
}

fn data_of(Transfer { from, to, .. }: &Transfer, amount: u32) -> bytes::Bytes {
    json!([from, to, amount]).to_string().into()
}

pub(super) fn transfer_of(event: &Event) -> Option<Transfer> {
    let (from, to, amount): (Key, Key, u32) = serde_json::from_slice(&event.sent.data).ok()?;
    Some(Transfer { event: u64::try_from(u128::from_be_bytes(event.sent.id.0)).ok()?, from, to, amount })
}

/// Parses a receipt event. Returns the position of its transfer, and true for the payer's receipt or false
/// for the receiver's.
pub(super) fn receipt_of(event: &Event) -> Option<(u64, bool)> {
    Some((serde_json::from_slice(&event.sent.data).ok()?, event.sent.kind == "payer-receipt"))
}

/// The client's state while a call is in flight.
#[derive(Clone, Debug)]
pub(crate) enum Open {
    /// The client is waiting for the response to the op's main call.
    Sent,
    /// The call creates the projection, or changes it so that it can serve queries. The query then restarts.
    Creating,
    /// A query waits until the projection includes this position.
    Waiting(u64),
    /// The query already has its result, and the call changes a projection.
    Changing(Ret),
}

fn to_log(append: Append) -> Call<()> {
    Call::Write { request: None, command: Command::Append(append).encode(None) }
}

/// Builds the append for a change to the projection registry. The append only succeeds if `registry` is still
/// up to date.
fn change(registry: &Registry, change: &Change) -> Call<()> {
    let expected = registry.next().checked_sub(1).map_or(Expected::NoStream, Expected::Exactly);
    let id = EventId((1 << 100 | u128::from(registry.next())).to_be_bytes());
    to_log(change.append(id, expected))
}

/// Returns the change that creates a version of `balances`. `number` goes into a comment, to make the
/// definition unique. `from` is the first position for which the projection emits events.
fn defined(number: u64, from: Option<u64>) -> Change {
    Change::Created(format!("{}code = '{}' # {number}", beginning(from), NAME.0))
}

fn beginning(from: Option<u64>) -> String {
    from.map_or_else(|| NAME.1.to_owned(), |from| format!("{}emit_from = {from}\n", NAME.1))
}

fn registry_of(view: &View, archive: &Archive<OnDisk>) -> Result<Registry, ReadError> {
    let mut registry = Registry::default();
    registry.update(view, archive)?;
    Ok(registry)
}

/// Reads all transfers with their positions, in log order.
fn transfers(view: &View, archive: &Archive<OnDisk>) -> Result<Ret, ReadError> {
    let all = super::read_models::all_events(view, archive)?;
    let transfer = |event: &Event| {
        let current = Balances.upcast(event).ok()?;
        Some((event.position, transfer_of(current.as_ref().unwrap_or(event))?))
    };
    let all = all.iter().filter(|event| event.sent.kind == TRANSFERRED).map(transfer);
    let all = all
        .collect::<Option<Vec<_>>>()
        .ok_or_else(|| InvalidResponse("an event is not a transfer".to_owned()))?;
    Ok(Ret::Transfers(all.into()))
}

/// Queries an account's balance. Returns the result, or the next call that the client must make.
fn balance(
    account: &Key,
    wanted: u64,
    view: &View,
    Responder { disk, background, .. }: Responder<'_, Store>,
) -> Result<Next<Transfers>, InvalidResponse> {
    let models =
        &mut background.ok_or_else(|| InvalidResponse("the node has no projections".to_owned()))?.read_models;
    // Advance the projections before about two thirds of the queries, so that the other queries can see a
    // lagging projection.
    if !view.position().is_multiple_of(3) {
        models.advance(view, disk, Wall(0));
    }
    models.queries += 1;
    let runner = &models.runner;
    let entry = runner.registry().entries().get(NAME.0).filter(|_| runner.position() >= wanted);
    if let Some(paused) = entry.filter(|entry| entry.is_paused) {
        // A paused projection serves no queries until it is resumed or replaced.
        let named = Named { name: NAME.0.to_owned(), version: paused.current.number };
        let todo = match models.queries % 4 {
            0 => Some(Change::Resumed(named)),
            _ => replacement(models, paused, view.position()),
        };
        return Ok(match todo {
            Some(todo) => Next::Again(change(runner.registry(), &todo), Open::Creating),
            None => Next::Again(Call::Stale(()), Open::Waiting(wanted)),
        });
    }
    let fold = entry.and_then(|entry| runner.fold(&entry.current.id()));
    let Some(fold) = fold.filter(|fold| fold.position() >= wanted || fold.failure().is_some()) else {
        return Ok(Next::Again(Call::Stale(()), Open::Waiting(wanted)));
    };
    if let Some(why) = fold.failure() {
        return Ok(Next::Over(Outcome::Fail(why.to_string())));
    }
    let balance = match fold.record(account.as_str()).map(|record| &record["balance"]) {
        None => 0,
        Some(Value::Integer(balance)) => i64::try_from(*balance).unwrap_or(i64::MAX),
        Some(other) => return Err(InvalidResponse(format!("unexpected balance {other:?}"))),
    };
    let ret = Ret::Balance { balance, position: fold.position() };
    // Now and then, the client also changes a projection.
    let (turn, rest) = (fold.position() / CHANGED_EVERY, fold.position() % CHANGED_EVERY);
    Ok(match todo(models, turn, view.position()).filter(|_| rest == 0) {
        Some(todo) => Next::Again(change(models.runner.registry(), &todo), Open::Changing(ret)),
        None => Next::Over(Outcome::Ok(ret)),
    })
}

/// Chooses a change to the projections, cycling through the kinds of change as `turn` grows. `last` is the
/// position of the latest event.
fn todo(models: &ReadModels, turn: u64, last: u64) -> Option<Change> {
    let registry = models.runner.registry();
    let named =
        |version: &Version| Named { name: version.definition.name().to_owned(), version: version.number };
    let (balances, sums) = (registry.entries().get(NAME.0)?, registry.entries().get("sums"));
    Some(match (turn % 8, sums) {
        (_, None) if models.skips => Change::Created(SKIPPING.to_owned()),
        (0..=3, _) => replacement(models, balances, last)?,
        (4, _) => Change::Paused(named(&balances.current)),
        (_, None) => Change::Created(SUMS.to_owned()),
        (5, Some(sums)) => Change::Deleted(named(&sums.current)),
        (_, Some(sums)) if sums.is_paused => Change::Resumed(named(&sums.current)),
        (_, Some(sums)) => Change::Paused(named(&sums.current)),
    })
}

/// Returns the next step in replacing `balances` with a new version. If the projection is paused, the new
/// version emits events from the position of the pause.
fn replacement(models: &ReadModels, balances: &Entry, last: u64) -> Option<Change> {
    let from = balances.paused_at.map(|position| position + 1);
    let Some(next) = &balances.next else { return Some(defined(models.runner.registry().next(), from)) };
    let named = Named { name: NAME.0.to_owned(), version: next.number };
    if !next.definition.text().starts_with(&format!("{}code", beginning(from))) {
        // Delete the pending version. Its `emit_from` is outdated, because the projection has since been
        // paused or resumed.
        return Some(Change::Deleted(named));
    }
    let is_built = models.runner.fold(&next.id()).is_some_and(|fold| fold.position() >= last);
    is_built.then_some(Change::Replaced(named))
}

impl Simulated for Transfers {
    type Machine = Store;
    type Open = Open;
    const HAS_BACKGROUND: bool = true;

    fn begin(&self, op: &Op, key: Option<&Key>, _: raft::Bugs) -> (Call<()>, Open) {
        let Op::Transfer(transfer) = op else { return (Call::Read(()), Open::Sent) };
        let is_old = transfer.event % 3 == 0;
        let event = NewEvent {
            id: EventId(u128::from(transfer.event).to_be_bytes()),
            kind: TRANSFERRED.into(),
            is_json: true,
            metadata: if is_old { OLD.into() } else { bytes::Bytes::new() },
            data: data_of(transfer, transfer.amount - u32::from(is_old)),
        };
        let stream = key.map_or("", Key::as_str).to_owned().into();
        let write = Write { stream, expected: Expected::Any, events: vec![event] };
        (to_log(Append { writes: vec![write], checks: Vec::new() }), Open::Sent)
    }

    fn answered(
        &self,
        op: &Op,
        key: Option<&Key>,
        open: Open,
        changes: bool,
        outcome: replica::CallOutcome<Reply>,
        responder: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        let is_transfer = matches!(op, Op::Transfer(_));
        let reply = match (outcome, open) {
            // The query already has its result, whether or not the change succeeded.
            (_, Open::Changing(ret)) => return Ok(Next::Over(Outcome::Ok(ret))),
            // Restart the query whether or not the projection change succeeded. The new read shows whether
            // another change is needed.
            (_, Open::Creating) => {
                return Ok(Next::Again(Call::Read(()), Open::Sent));
            }
            (replica::CallOutcome::Done(reply), open) => (reply, open),
            (replica::CallOutcome::Failed(why), _) => return Ok(Next::Over(Outcome::Fail(why.to_string()))),
            (replica::CallOutcome::Unknown(why), _) => {
                return Ok(Next::Over(unanswered(changes && is_transfer, why.to_string())));
            }
            (other, _) => return Err(InvalidResponse(format!("{other:?}"))),
        };
        let (view, open) = match reply {
            (Reply::Done { position, .. }, _) if is_transfer => {
                return Ok(Next::Over(Outcome::Ok(Ret::Appended { position })));
            }
            (Reply::View(view), open) if !is_transfer => (view, open),
            (other, _) => return Err(InvalidResponse(format!("{other:?}"))),
        };
        let key = key.ok_or_else(|| InvalidResponse("a query without a key".to_owned()))?;
        let Some(responder) = responder else {
            return Ok(Next::Over(Outcome::Fail("the connection broke".to_owned())));
        };
        if let Open::Waiting(wanted) = open {
            return balance(key, wanted, &view, responder);
        }
        let archive = Archive::new(OnDisk::new(Some(responder.disk)));
        if key.as_str() == ALL {
            return match transfers(&view, &archive) {
                Ok(all) => Ok(Next::Over(Outcome::Ok(all))),
                Err(error) => error.outcome(archive.files()).map(Next::Over),
            };
        }
        match registry_of(&view, &archive) {
            Ok(registry) if registry.entries().contains_key(NAME.0) => {
                let after = if let Op::Query { after } = op { after.unwrap_or(0) } else { 0 };
                balance(key, after.max(view.position()), &view, responder)
            }
            Ok(registry) => Ok(Next::Again(change(&registry, &defined(0, None)), Open::Creating)),
            Err(error) => error.outcome(archive.files()).map(Next::Over),
        }
    }
}
