//! The `Projections` and `Queries` gRPC services.

use std::io;
use std::time::Duration;

use events::access::{AuthStore, Caller, Role};
use events::cursor::Source;
use events::{Archive, EventId, Expected, Files, State, StoreError, View};
use node::Handle;
use projections::past::{Moment, state_at};
use projections::registry::{Change, Entry, Named, STREAM};
use projections::{Definition, Fold, Id, Record, Registry, Scope, Version, state_file, verify};
use raft::Wall;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use wire::read_models::moment::At;
use wire::read_models::queries_server::Queries;
use wire::read_models::{
    Action, ChangeRequest, ChangeResponse, CreateRequest, CreateResponse, Found, GetRequest, GetResponse,
    ListRequest, ListResponse, LocateRequest, LocateResponse, Progress, RangeRequest, RangeResponse,
    ReplaceRequest, ReplaceResponse, Row, VerifyProgress, VerifyRequest, Wanted, projections_server,
};

use super::definitions::ReadRegistry;
use super::state_files::StateFiles;
use super::{Listings, Projections, Published, PublishedState};
use crate::auth::caller;
use crate::errors::{Error, broken};
use crate::metrics::Figures;
use crate::reading::{Reader, requires_leader};
use crate::writing::Writer;

/// How long a query waits for the latest events to be applied.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of the first attempt to reach the leader. It doubles after each timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long to wait before asking for a leader again.
const ELECTION_POLL: Duration = Duration::from_millis(20);
/// The maximum number of attempts at a registry change that conflicts with concurrent changes.
const MAX_ATTEMPTS: usize = 16;
/// A range response ends once it reaches this size, in bytes. Larger responses are slower, because they don't
/// fit in the CPU cache.
const PAGE_SIZE: usize = 256 << 10;
/// A state that lags by at most this many events is assumed to be about as large as the up-to-date state.
const MAX_ESTIMATE_LAG: u64 = 10_000;
/// The largest record that can be returned, in bytes.
const MAX_RECORD_SIZE: usize = 32 << 20;

/// The implementation of the `Projections` and `Queries` services on one node.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) handle: Handle<AuthStore>,
    pub(crate) projections: Projections,
    pub(crate) files: StateFiles,
    pub(crate) listings: Listings,
    /// An empty registry that carries this node's limits and projection code.
    pub(crate) registry: Registry,
    pub(crate) writer: Writer,
    pub(crate) reader: Reader,
    pub(crate) figures: Figures,
}

#[tonic::async_trait]
impl projections_server::Projections for Service {
    async fn create(&self, request: Request<CreateRequest>) -> Result<Response<CreateResponse>, Status> {
        let caller = caller(&request);
        let text = request.into_inner().definition;
        let name = parsed(&text)?.name().to_owned();
        let decide = |registry: &Registry| match registry.entries().get(&name) {
            None => Ok(Some(Change::Created(text.clone()))),
            Some(entry) if entry.current.definition.text() == text => Ok(None),
            Some(_) => Err(Status::already_exists(format!(
                "`{name}` already exists with a different definition; use `projection replace` to build a \
                 new version"
            ))),
        };
        let (is_new, _) = self.change_registry(&caller, decide).await?;
        let existed = !is_new;
        let output = self.output(&caller, &name).await?;
        Ok(Response::new(CreateResponse { name, existed, output }))
    }

    async fn replace(&self, request: Request<ReplaceRequest>) -> Result<Response<ReplaceResponse>, Status> {
        let caller = caller(&request);
        let ReplaceRequest { definition: text, version } = request.into_inner();
        let definition = parsed(&text)?;
        let name = definition.name().to_owned();
        let check = |registry: &Registry| {
            let entry = registry.entries().get(&name).ok_or_else(|| unknown(&name, registry))?;
            let known = self.projections.known();
            let shown = known.folds.get(&entry.current.id());
            let checked =
                shown.map_or(Ok(()), |shown| shown.fold.check_successor(&definition, entry.paused_at));
            checked.map_err(Status::failed_precondition)
        };
        // Refresh the published projection states, which `check` reads.
        self.projections.latest(self.figures.position(), u64::MAX).await;
        let (is_new, since) = self
            .change_registry(&caller, |registry| {
                let entry = registry.entries().get(&name).ok_or_else(|| unknown(&name, registry))?;
                let versions = [Some(&entry.current), entry.next.as_ref()].into_iter().flatten();
                let is_there = versions.into_iter().any(|known| Some(known.number) == version);
                if version.is_some() && !is_there {
                    return Err(Status::aborted(format!("another command replaced `{name}` concurrently")));
                }
                if entry.current.definition.text() == text {
                    // Discard any new version that is being built.
                    let named = |next: &Version| Named { name: name.clone(), version: next.number };
                    return Ok(entry.next.as_ref().map(|next| Change::Deleted(named(next))));
                }
                if entry.next.as_ref().is_some_and(|next| next.definition.text() == text) {
                    return Ok(None);
                }
                check(registry)?;
                Ok(Some(Change::Created(text.clone())))
            })
            .await?;
        let deadline = Instant::now() + TIMEOUT;
        let mut progress = self.projections.progress.subscribe();
        let last_position = since.max(self.figures.position());
        let mut response =
            ReplaceResponse { name: name.clone(), last_position, ..ReplaceResponse::default() };
        loop {
            progress.mark_unchanged();
            match self.next(&name, &text, since)? {
                Next::Current => {
                    let is_first = version.is_none();
                    response.done = true;
                    response.position = last_position;
                    response.existed = is_first && !is_new;
                    response.gave_up = is_first && is_new;
                }
                Next::Built(version, position) => {
                    response.version = Some(version);
                    response.position = position;
                    if position >= last_position {
                        let named = Named { name: name.clone(), version };
                        // The new version has caught up, so make it current, unless a concurrent command has
                        // already promoted or discarded it.
                        self.change_registry(&caller, |registry| {
                            check(registry)?;
                            let next = registry.entries().get(&name).and_then(|entry| entry.next.as_ref());
                            let is_next = next.is_some_and(|next| next.number == version);
                            Ok(is_next.then(|| Change::Replaced(named.clone())))
                        })
                        .await?;
                        response.done = true;
                    }
                }
                Next::Unknown => {}
            }
            self.projections.ask(u64::MAX);
            if response.done || timeout_at(deadline, progress.changed()).await.is_err() {
                response.output = if response.done { self.output(&caller, &name).await? } else { None };
                return Ok(Response::new(response));
            }
        }
    }

    async fn change(&self, request: Request<ChangeRequest>) -> Result<Response<ChangeResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let (name, action) = (&request.name, request.action());
        if action == Action::Resume
            && let known = self.projections.latest(self.figures.position(), u64::MAX).await
            && let Some(failure) = known.current(name).and_then(|(_, shown)| shown.fold.failure())
        {
            let is_too_large = known.current(name).is_some_and(|(_, shown)| shown.fold.is_too_large());
            let advice =
                if is_too_large { "" } else { ". Replace it with a version that can apply this event" };
            return Err(Status::failed_precondition(format!("`{name}` has {failure}{advice}")));
        }
        let decide = |registry: &Registry| {
            let entry = registry.entries().get(name).ok_or_else(|| unknown(name, registry))?;
            let named = Named { name: name.clone(), version: entry.current.number };
            Ok(match action {
                Action::Pause => (!entry.is_paused).then_some(Change::Paused(named)),
                Action::Resume => entry.is_paused.then_some(Change::Resumed(named)),
                Action::Delete => Some(Change::Deleted(named)),
                Action::Unspecified => return Err(Status::invalid_argument("the request has no action")),
            })
        };
        self.change_registry(&caller, decide).await?;
        Ok(Response::new(ChangeResponse {}))
    }

    type VerifyStream = ReceiverStream<Result<VerifyProgress, Status>>;

    async fn verify(&self, _: Request<VerifyRequest>) -> Result<Response<Self::VerifyStream>, Status> {
        // Fetch the projections' current states before taking the store view, so that the view contains every
        // event that those states include.
        let live = self.projections.latest(self.figures.position(), 0).await.folds;
        let live = live.into_iter().filter_map(|(id, shown)| Some((id, shown.whole?))).collect();
        let view = self.reader.view(false).await?;
        let (sender, receiver) = mpsc::channel(1);
        let event_files = self.reader.event_files().clone();
        let files = self.files.clone();
        let registry = self.registry.clone();
        tokio::spawn(async move {
            let progress = sender.clone();
            let checked = event_files.run(move |archive, _| {
                verify::check(view, archive, &files, (registry, &live), |position| {
                    // Drop progress updates if the client is slow, so that it can't delay the check.
                    let _ = progress.try_send(Ok(VerifyProgress { position, ..VerifyProgress::default() }));
                    !progress.is_closed()
                })
            });
            let last = match checked.await {
                Ok(Ok(report)) => Ok(VerifyProgress { report: Some(report), ..VerifyProgress::default() }),
                Ok(Err(fault)) if fault.is_passing => Err(Status::unavailable(fault.to_string())),
                Ok(Err(fault)) => {
                    Ok(VerifyProgress { fault: Some(fault.to_string()), ..VerifyProgress::default() })
                }
                Err(why) => Err(why.into()),
            };
            // Ignore a send error, which means that the client has disconnected.
            let _ = sender.send(last).await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let ListRequest { digests, definitions } = request.into_inner();
        let needed = if digests { 0 } else { u64::MAX };
        let Published { registry, folds, .. } =
            self.projections.latest(self.figures.position(), needed).await;
        let view = self.view(false).await?;
        let progress = move |((name, version), shown): (Id, PublishedState)| {
            // Computing a digest needs the records, so use `whole`, even though it may be older than
            // `shown.fold`.
            let PublishedState { whole, records, waiting, .. } = shown;
            let fold = whole.filter(|_| digests).unwrap_or(shown.fold);
            let entry = registry.entries().get(&name);
            let is_next =
                entry.and_then(|entry| entry.next.as_ref()).is_some_and(|next| next.number == version);
            let is_current = entry.is_some_and(|entry| entry.current.number == version);
            Progress {
                version,
                position: fold.position(),
                behind: Some(view.event_count() - view.count_events_up_to(fold.position())),
                records: records as u64,
                failure: fold.failure().map(ToString::to_string),
                definition: definitions.then(|| fold.definition().text().to_owned()),
                // A state that exceeded the memory limit has dropped its records, so it has no digest.
                digest: (digests && !fold.is_too_large()).then(|| state_file::digest(&fold).to_vec().into()),
                paused: is_current && entry.is_some_and(|entry| entry.is_paused),
                next: is_next,
                emitted: fold.emitted(),
                waiting: waiting as u64,
                retired: !is_current && !is_next,
                name,
            }
        };
        let all =
            self.reader.event_files().run(move |_, _| folds.into_iter().map(progress).collect()).await?;
        Ok(Response::new(ListResponse { projections: all, last_position: self.figures.position() }))
    }
}

fn parsed(text: &str) -> Result<Definition, Status> {
    Definition::parse(text).map_err(|why| Status::invalid_argument(why.to_string()))
}

/// The progress, on this node, of building the version that will replace a projection.
enum Next {
    /// The projection thread has not seen the version yet.
    Unknown,
    /// The version number, and the position that the build has reached.
    Built(u64, u64),
    /// The version already serves queries.
    Current,
}

impl Service {
    /// Appends the change that `decide` returns, if any, and calls `decide` again after a conflict. Returns
    /// whether a change was appended, and a position at which the registry is in the requested state.
    async fn change_registry(
        &self,
        caller: &Caller,
        decide: impl Fn(&Registry) -> Result<Option<Change>, Status>,
    ) -> Result<(bool, u64), Status> {
        for _ in 0..MAX_ATTEMPTS {
            let view = self.admin_view(caller).await?;
            let position = view.position();
            let expected = match view.state(STREAM.as_bytes()) {
                State::Present(last) => Expected::Exactly(last),
                _ => Expected::NoStream,
            };
            let registry = self.reader.event_files().read(&mut ReadRegistry(view)).await?;
            let Some(change) = decide(&registry)? else { return Ok((false, position)) };
            let append = change.append(EventId(rand::random()), expected);
            let events = append.writes.into_iter().flat_map(|write| write.events).collect();
            match self.writer.append(caller, STREAM.into(), expected, events).await {
                Ok((_, position)) => return Ok((true, position)),
                Err(Error::Refused(StoreError::Unexpected { .. }, _)) => {}
                Err(why) => return Err(why.into()),
            }
        }
        Err(Status::unavailable("other projections are being changed; try again"))
    }

    /// The output stream of a projection, if it emits events.
    async fn output(&self, caller: &Caller, name: &str) -> Result<Option<String>, Status> {
        let registry = self.latest_registry(caller).await?;
        let current = registry.entries().get(name).map(|entry| &entry.current);
        Ok(current.filter(|current| current.definition.emits()).map(Version::output))
    }

    /// Reads the registry of projections with a linearizable read. Fails unless `caller` is an admin.
    pub(super) async fn latest_registry(&self, caller: &Caller) -> Result<Registry, Status> {
        let view = self.admin_view(caller).await?;
        Ok(self.reader.event_files().read(&mut ReadRegistry(view)).await?)
    }

    /// Returns a linearizable view of the store. Fails unless `caller` is an admin in that view.
    pub(super) async fn admin_view(&self, caller: &Caller) -> Result<View, Status> {
        let view = self.view(true).await?;
        view.access().require(caller, Role::Admin).map_err(Error::from)?;
        Ok(view)
    }

    /// Returns a view of this node's state. Retries until a timeout while there is no leader.
    pub(super) async fn view(&self, is_fresh: bool) -> Result<View, Status> {
        let deadline = Instant::now() + TIMEOUT;
        let mut allowed = ATTEMPT_TIMEOUT;
        loop {
            // Time out each attempt and retry, because a request to the leader is lost if the connection
            // breaks.
            match timeout(allowed, self.reader.view(is_fresh)).await {
                Ok(Err(Error::Cluster { .. })) if Instant::now() < deadline => sleep(ELECTION_POLL).await,
                Ok(found) => return Ok(found?),
                Err(_elapsed) if Instant::now() < deadline => allowed *= 2,
                Err(_elapsed) => return Err(Status::unavailable("the leader is not responding")),
            }
        }
    }

    /// Returns the build progress of the version of `name` whose definition is `text`. The result is
    /// `Unknown` until the published registry has reached position `since`.
    fn next(&self, name: &str, text: &str, since: u64) -> Result<Next, Status> {
        let known = self.projections.known();
        if known.position < since {
            return Ok(Next::Unknown);
        }
        let Some(entry) = known.registry.entries().get(name) else { return Ok(Next::Unknown) };
        if entry.current.definition.text() == text {
            return Ok(Next::Current);
        }
        let next = entry.next.as_ref().filter(|next| next.definition.text() == text);
        let Some(next) = next else { return Ok(Next::Unknown) };
        let Some(PublishedState { fold, .. }) = known.folds.get(&next.id()) else { return Ok(Next::Unknown) };
        match fold.failure() {
            None => Ok(Next::Built(next.number, fold.position())),
            Some(failure) => {
                let why = format!("the new version of `{name}` has {failure}. The current one stays");
                Err(Status::failed_precondition(why))
            }
        }
    }
}

#[tonic::async_trait]
impl Queries for Service {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let caller = caller(&request);
        let is_fresh = requires_leader(&request);
        let GetRequest { state, key } = request.into_inner();
        let (fold, found, _room) = self.state(&caller, state, is_fresh, Scope::Key(key.clone())).await?;
        let record = fold.record(&key).map(json).transpose()?;
        Ok(Response::new(GetResponse { state: Some(found), record }))
    }

    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let caller = caller(&request);
        let is_fresh = requires_leader(&request);
        let RangeRequest { state, prefix, behind, limit } = request.into_inner();
        let scope = Scope::Prefix(prefix);
        let (fold, found, _room) = self.state(&caller, state, is_fresh, scope.clone()).await?;
        let state = fold.clone();
        let read = move |_: &_, _: &_| {
            let mut rows = Vec::new();
            let (mut size, mut more) = (0, false);
            for (key, record) in fold.records_from(behind.as_deref(), &scope) {
                more = size >= PAGE_SIZE || limit > 0 && rows.len() >= limit as usize;
                if more {
                    break;
                }
                let record = json(record)?;
                size += key.len() + record.len();
                rows.push(Row { key: key.to_owned(), record });
            }
            Ok::<_, Error>((rows, more))
        };
        let (rows, more) = self.reader.event_files().run(read).await??;
        if more {
            self.listings.keep(state);
        }
        Ok(Response::new(RangeResponse { state: Some(found), rows, more }))
    }

    async fn locate(&self, request: Request<LocateRequest>) -> Result<Response<LocateResponse>, Status> {
        let caller = caller(&request);
        let is_fresh = requires_leader(&request);
        let at = request.into_inner().moment.and_then(|moment| moment.at);
        let at = at.ok_or_else(|| Status::invalid_argument("the request has no moment"))?;
        let view = self.view(is_fresh).await?;
        view.access().require(&caller, Role::User).map_err(Error::from)?;
        let now = self.reader.now();
        let position =
            self.reader.event_files().run(move |archive, _| locate(at, &view, archive, now)).await??;
        Ok(Response::new(LocateResponse { position }))
    }
}

/// Resolves `at`, a position or a time, to the position of the last event at or before it.
fn locate(at: At, view: &View, archive: &Archive<impl Files>, now: Wall) -> Result<u64, Error> {
    let moment = match at {
        At::Position(position) => Moment::Position(position),
        // Clients see timestamps in units of 100 ns, so include every event within the requested unit.
        At::Time(time) => Moment::Time(Wall((time / 100).saturating_mul(100).saturating_add(99))),
    };
    moment.position(view, archive, now)?.map_err(|why| Error::Request(why.to_string()))
}

/// A JSON buffer limited to [`MAX_RECORD_SIZE`] bytes. A response is copied several times, so an unbounded
/// response could exhaust memory.
struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MAX_RECORD_SIZE {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn json(record: &Record) -> Result<String, Error> {
    let mut json = Bounded(Vec::with_capacity(128));
    serde_json::to_writer(&mut json, record).map_err(|why| match why.io_error_kind() {
        Some(_) => {
            Error::Request(format!("a record exceeds the response limit of {} MiB", MAX_RECORD_SIZE >> 20))
        }
        None => broken(&why),
    })?;
    String::from_utf8(json.0).map_err(|why| broken(&why))
}

impl Service {
    /// Returns the state that a query reads, which may omit records outside `scope`. With `is_fresh`, the
    /// query sees all previously acknowledged writes. The permit reserves memory for a historical state.
    async fn state(
        &self,
        caller: &Caller,
        wanted: Option<Wanted>,
        is_fresh: bool,
        scope: Scope,
    ) -> Result<(Fold, Found, Option<OwnedSemaphorePermit>), Status> {
        let Wanted { projection, after, as_of } = wanted.unwrap_or_default();
        let view = self.view(is_fresh).await?;
        // A projection's state is not a stream, so use the ACL of a stream named after the projection.
        let name = Source::Stream(format!("{STREAM}-{projection}").into());
        view.authorize_read(caller, &name).map_err(Error::from)?;
        let last = view.position();
        let Some(at) = as_of.and_then(|moment| moment.at) else {
            drop(view);
            let wanted = after.max(last);
            let (entry, fold) = self.known(&projection, Some(wanted), wanted).await?;
            if let Some(failure) = fold.failure() {
                return Err(Status::failed_precondition(format!("`{projection}` has {failure}")));
            }
            if entry.is_paused {
                let why =
                    format!("`{projection}` is paused; ask for its state as of a position, or resume it");
                return Err(Status::failed_precondition(why));
            }
            let position = fold.position();
            return Ok((fold, Found { position, folded: 0 }, None));
        };
        let (entry, latest) = self.known(&projection, None, last).await?;
        if let At::Position(position) = at
            && let Some(fold) = self.listings.find(&entry.current.id(), position, &scope)
        {
            return Ok((fold, Found { position, folded: 0 }, None));
        }
        // A single record needs no memory reservation. Otherwise use the current state's size, if known, as
        // an estimate for the historical state.
        let needs_room = !matches!(scope.clone().for_definition(latest.definition()), Scope::Key(_));
        let is_complete = latest.failure().is_none() && latest.position() + MAX_ESTIMATE_LAG >= last;
        let size = is_complete.then(|| latest.memory());
        let room = if needs_room {
            let why = "other historical queries are using the memory; try again";
            let room = timeout(TIMEOUT, self.listings.room(size)).await;
            room.map_err(|_| Status::unavailable(why))?
        } else {
            None
        };
        let files = self.files.clone();
        let now = self.reader.now();
        let compute = move |archive: &_, cancelled: &CancellationToken| {
            let position = locate(at, &view, archive, now)?;
            let goes_on = || !cancelled.is_cancelled();
            let at = state_at(&entry.current, position, &scope, &files, (&view, archive), goes_on)?;
            // Hold the permit until here, because the computation uses memory even if the client has
            // disconnected.
            Ok::<_, Error>((at, room))
        };
        let ((fold, folded), room) = self.reader.event_files().run(compute).await??;
        if let Some(failure) = fold.failure() {
            return Err(Status::failed_precondition(format!("`{projection}` had {failure}")));
        }
        let position = fold.position();
        Ok((fold, Found { position, folded }, room))
    }

    /// Returns a projection's registry entry and state.
    ///
    /// First waits for the registry to reach position `wanted`, so that a new projection is found. If
    /// `needed` is given, also waits until the projection has reached that position, is paused, or has
    /// failed.
    pub(super) async fn known(
        &self,
        name: &str,
        needed: Option<u64>,
        wanted: u64,
    ) -> Result<(Entry, Fold), Status> {
        let deadline = Instant::now() + TIMEOUT;
        let mut progress = self.projections.progress.subscribe();
        loop {
            progress.mark_unchanged();
            let position = {
                let known = self.projections.known();
                match known.current(name) {
                    _ if known.position < wanted => known.position,
                    Some((entry, PublishedState { fold, whole, .. })) => {
                        if needed.is_none() || entry.is_paused || fold.failure().is_some() {
                            return Ok((entry.clone(), fold.clone()));
                        }
                        if let Some(whole) = whole.as_ref().filter(|whole| Some(whole.position()) >= needed) {
                            return Ok((entry.clone(), whole.clone()));
                        }
                        fold.position()
                    }
                    None => return Err(unknown(name, &known.registry)),
                }
            };
            self.projections.ask(needed.unwrap_or(u64::MAX));
            if timeout_at(deadline, progress.changed()).await.is_err() {
                return Err(Status::deadline_exceeded(format!(
                    "`{name}` has only reached position {position}, not {wanted}"
                )));
            }
        }
    }
}

pub(super) fn unknown(name: &str, registry: &Registry) -> Status {
    let all: Vec<&str> = registry.entries().keys().map(String::as_str).collect();
    let all = if all.is_empty() { "there are none".to_owned() } else { format!("known: {}", all.join(", ")) };
    Status::not_found(format!("unknown projection `{name}`; {all}"))
}
