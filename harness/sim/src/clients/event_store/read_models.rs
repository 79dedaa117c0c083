//! Runs a simulated node's projections with the same code as `event-store`, but without a thread.

use std::collections::BTreeMap;
use std::io::{self, Write as _};

use bytes::Bytes;
use checker::projection::Transfer;
use events::cursor::{Begin, Source};
use events::{Archive, Command, Cursor, Damaged, Event, Store, View};
use projections::past::state_at;
use projections::state_file::ReadAt;
use projections::storage::Content;
use projections::{Fold, Id, Options, Record, Registry, Runner, Scope, Storage, Value, verify};
use raft::{NodeId, Now, Role, Wall};
use replica::{Call, Replica};
use wal::Disk as _;

use super::SKIPPED;
use super::on_disk::OnDisk;
use super::projection::{NAME, SKIPPING, TRANSFERRED, codes, receipt_of, transfer_of};
use crate::cluster::disk::SimDisk;
use crate::run::settings::SimSettings;
use crate::system::Background;

/// The minimum number of events between state files. It is low so that every run writes some.
const FILES_EVERY: u64 = 40;
/// The maximum number of event pages that the projections read in one step of background work.
const PAGES: u32 = 2;
/// The maximum number of concurrent appends of emitted events.
const APPENDS: usize = 2;
const SUFFIX: &str = ".state";

/// The projections (read models) that one simulated event store process maintains.
pub(crate) struct ReadModels {
    pub(super) runner: Runner<SecondDisk>,
    /// The number of attempts to serve a query.
    pub(super) queries: u64,
    /// Whether the rule-based projection skips some transfers.
    pub(super) skips: bool,
}

/// Stores a node's projection state files, on a separate disk from its Raft log.
#[derive(Debug)]
pub(crate) struct SecondDisk(SimDisk);

/// An open state file.
pub(crate) struct Part(SimDisk, String);

impl ReadAt for Part {
    fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let found = self.0.peek(&self.1, offset, length).ok_or(io::ErrorKind::NotFound)?;
        if found.len() == length { Ok(found) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

fn file_name((name, version): &Id, position: u64) -> String {
    format!("{name}.{version}.{position}{SUFFIX}")
}

/// Parses a state file name into the projection name, version and position.
fn parts(file: &str) -> Option<(&str, u64, u64)> {
    let mut parts = file.strip_suffix(SUFFIX)?.split('.');
    Some((parts.next()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

impl Storage for SecondDisk {
    type File = Part;

    fn positions(&self, (name, version): &Id) -> Vec<u64> {
        let files = self.0.list().unwrap_or_default();
        let parts = files.iter().filter_map(|file| parts(file));
        parts.filter(|parts| (parts.0, parts.1) == (&name[..], *version)).map(|parts| parts.2).collect()
    }

    fn open(&self, id: &Id, position: u64) -> io::Result<(Part, u64)> {
        let name = file_name(id, position);
        let size = self.0.length(&name).ok_or(io::ErrorKind::NotFound)?;
        Ok((Part(self.0.clone(), name), size))
    }

    fn write(&self, id: &Id, position: u64, content: Content<'_>) -> io::Result<()> {
        let mut disk = self.0.clone();
        let draft = "draft";
        let mut bytes = Vec::new();
        content(&mut bytes)?;
        bytes.flush()?;
        let file = disk.open(draft)?;
        let emptied = disk.set_len(file, 0);
        disk.wait(emptied)?;
        disk.write_at(file, 0, Bytes::from(bytes));
        let synced = disk.sync(file);
        disk.wait(synced)?;
        disk.rename(draft, &file_name(id, position));
        let named = disk.sync_dir();
        disk.wait(named)
    }

    fn retain(&self, is_gone: &dyn Fn(&str, u64) -> bool) {
        let mut disk = self.0.clone();
        for file in self.0.list().unwrap_or_default() {
            if parts(&file).is_some_and(|(name, version, _)| is_gone(name, version)) {
                let removed = disk.remove(&file);
                // If the removal fails, it is retried after the next change.
                let _ = disk.wait(removed);
            }
        }
    }
}

impl ReadModels {
    /// Applies a limited number of new events to the projections.
    pub(super) fn advance(&mut self, view: &View, disk: &SimDisk, now: Wall) {
        let archive = Archive::new(OnDisk::new(Some(disk)));
        let mut pages = PAGES;
        let goes_on = || {
            let goes_on = pages > 0;
            pages = pages.saturating_sub(1);
            goes_on
        };
        // Ignore a corrupt event file. A later call reads its events, once the simulator has repaired the
        // file.
        let _ = self.runner.advance(view, &archive, now, goes_on);
    }
}

impl Background<Store> for ReadModels {
    fn begin(second_disk: SimDisk, node: NodeId, boot: u32, settings: &SimSettings) -> ReadModels {
        let process = u64::from(node.0) + u64::from(boot);
        // For some processes, fill the disk or corrupt a state file. Either may slow the projections down,
        // but must not change their results.
        second_disk.fill(process % 8 == 5);
        if process % 4 == 3 {
            second_disk.flip_bit(|_, _| false);
        }
        let options = Options { codes: codes(), files_every: Some(FILES_EVERY), process };
        let skips = settings.event_store.is_some_and(|own| own.skips);
        ReadModels { runner: Runner::new(SecondDisk(second_disk), options), queries: 0, skips }
    }

    fn work(&mut self, replica: &Replica<Store, SimDisk>, disk: &SimDisk, now: Now) -> Vec<Call<()>> {
        self.advance(&replica.machine().view(), disk, now.wall);
        let appends = self.runner.appends(now.mono, replica.raft().role() == Role::Leader, APPENDS);
        let write = |append| Call::Write { request: None, command: Command::Append(append).encode(None) };
        appends.into_iter().map(write).collect()
    }

    fn is_settled(&self, replica: &Replica<Store, SimDisk>) -> bool {
        self.runner.is_settled(replica.machine().view().position())
    }

    fn failure(&self) -> Option<String> {
        self.runner
            .folds()
            .find_map(|fold| Some(format!("`{}` has {}", fold.definition().name(), fold.failure()?)))
    }

    fn check(&self, replica: &Replica<Store, SimDisk>, disk: &SimDisk) -> Result<Vec<&'static str>, String> {
        let view = replica.machine().view();
        let archive = Archive::new(OnDisk::new(Some(disk)));
        let files = self.runner.files();
        files.0.repair(SUFFIX);
        let live: BTreeMap<Id, Fold> =
            self.runner.folds().map(|fold| (fold.version().id(), fold.clone())).collect();
        verify::check(view.clone(), &archive, files, (Registry::new(codes()), &live), |_| true)
            .map_err(|fault| fault.to_string())?;
        let all = all_events(&view, &archive).map_err(|why| why.to_string())?;
        let balances = self.runner.registry().entries().get(NAME.0);
        check_emitted(&all, balances.and_then(|entry| entry.paused_at))?;
        live.values().try_for_each(|fold| self.check_past(fold, &all, (&view, &archive)))?;
        let skipping = live.values().filter(|fold| fold.definition().text() == SKIPPING);
        let skipped = skipping.map(|fold| check_skipping(fold, &all)).sum::<Result<usize, String>>()?;
        Ok(if skipped > 0 { vec![SKIPPED] } else { Vec::new() })
    }
}

pub(super) fn all_events(view: &View, archive: &Archive<OnDisk>) -> Result<Vec<Event>, Damaged> {
    let Ok(mut cursor) = Cursor::read(view, Source::All, Begin::Start, false, u64::MAX, None) else {
        return Ok(Vec::new());
    };
    let mut all = Vec::new();
    loop {
        let page = cursor.page(view, archive, Wall(0))?;
        all.extend(page.events);
        if page.is_last {
            return Ok(all);
        }
    }
}

/// Checks the `SKIPPING` projection against an independent computation. Returns the number of skipped
/// transfers.
fn check_skipping(fold: &Fold, all: &[Event]) -> Result<usize, String> {
    let (mut expected, mut skipped) = (BTreeMap::<String, Record>::new(), 0);
    let transfers =
        all.iter().filter(|event| event.sent.kind == TRANSFERRED && event.position <= fold.position());
    for event in transfers {
        let Transfer { from, amount, .. } = transfer_of(event).ok_or("this is no transfer")?;
        let record = expected.entry(from.as_str().to_owned()).or_default();
        let mut add =
            |field: &str, number: i128| match record.entry(field.to_owned()).or_insert(Value::Integer(0)) {
                Value::Integer(sum) => *sum += number,
                other => *other = Value::Integer(number),
            };
        add("payments", 1);
        // The second rule skips transfers without metadata. Only transfers in the old schema have metadata.
        if event.sent.metadata.is_empty() {
            skipped += 1;
            continue;
        }
        add("paid", amount.into());
        match record.entry("versions".to_owned()).or_insert(Value::List(Vec::new())) {
            Value::List(versions) => versions.push(Value::Integer(1)),
            other => *other = Value::List(vec![Value::Integer(1)]),
        }
    }
    let found = fold.records_from(None, &Scope::All).map(|(key, record)| (key.to_owned(), record.clone()));
    let found: BTreeMap<String, Record> = found.collect();
    let Some((key, record)) = expected.iter().find(|(key, record)| found.get(*key) != Some(record)) else {
        return Ok(skipped);
    };
    Err(format!(
        "`{}` has the record {:?} for {key}, but should have {record:?}: it skips transfers without metadata",
        fold.definition().name(),
        found.get(key)
    ))
}

/// Checks that each transfer between the projection's creation and `paused_at` has two receipts: first the
/// payer's, then the receiver's. Receipts must be in order, however often the projection was replaced.
fn check_emitted(all: &[Event], paused_at: Option<u64>) -> Result<(), String> {
    let is_creation = |event: &&Event| {
        event.sent.kind == "$projection-created" && event.sent.data.starts_with(NAME.1.as_bytes())
    };
    let Some(created) = all.iter().find(is_creation) else { return Ok(()) };
    let transfers = all.iter().filter(|event| event.sent.kind == TRANSFERRED);
    let emitting = created.position..paused_at.unwrap_or(u64::MAX);
    let transfers = transfers.filter(|event| emitting.contains(&(event.position - 1)));
    let mut expected = transfers.flat_map(|event| [(event.position, true), (event.position, false)]);
    let receipts = all.iter().filter(|event| event.stream.starts_with(b"emitted-"));
    for (position, found) in receipts.map(|event| (event.position, receipt_of(event))) {
        let expected = expected.next();
        if found != expected {
            return Err(format!(
                "the receipt at position {position} is {found:?}, but should be {expected:?} (the position of the transfer, and whether it is the payer's receipt)"
            ));
        }
    }
    expected
        .next()
        .map_or(Ok(()), |(transfer, _)| Err(format!("the transfer at position {transfer} has no receipt")))
}

impl ReadModels {
    /// Checks queries for a projection's past state, by recomputing that state from the events.
    fn check_past(
        &self,
        live: &Fold,
        all: &[Event],
        (view, archive): (&View, &Archive<OnDisk>),
    ) -> Result<(), String> {
        // Query the positions just before transfers. If a query wrongly includes the next event, the transfer
        // then changes its result.
        let changing =
            all.windows(2).filter(|pair| pair[1].sent.kind == TRANSFERRED).map(|pair| pair[0].position);
        let changing: Vec<u64> = changing.collect();
        let mut fold = Fold::new(live.version().clone());
        let mut events = all.iter().peekable();
        for position in changing.iter().step_by(1 + changing.len() / 3) {
            while let Some(event) = events.next_if(|event| event.position <= *position) {
                fold.apply(event);
            }
            let found = state_at(
                live.version(),
                *position,
                &Scope::All,
                self.runner.files(),
                (view, archive),
                || true,
            );
            let (found, _) = found.map_err(|why| why.to_string())?;
            if found.records() != fold.records() || found.position() != *position {
                let (name, version) = live.version().id();
                return Err(format!(
                    "`{name}`, version {version}: the state returned for position {position} doesn't match the events up to that position"
                ));
            }
        }
        Ok(())
    }
}
