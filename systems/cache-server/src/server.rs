//! The event loop.
//!
//! Each pass polls for events and gives every ready connection one turn: read a chunk, execute the complete
//! requests, and write the replies. A client that sends continuously therefore can't starve the others.
//!
//! In a cluster, a pass starts by handling messages from peers, and ends by sending one message to each peer.
//! The pass's replies are held until the peers acknowledge that message.
//!
//! Socket events are edge-triggered, so the server remembers any work that a turn leaves unfinished. The next
//! pass then polls without blocking.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::io::{self, Write as _};
use std::mem;
use std::num::NonZero;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use cache::policy::REPLY_TIMEOUT;
use cache::reply::Counts;
use cache::slots::SHARDS;
use cache::store::Limit;
use cache::tracking::{ClientId, Tracking};
use cache::watches::Watches;
use cache::{Millis, Store, reply};
use mio::event::Event;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token, Waker};
use node::Clock;
use node::tls::{Stream, Tls};

use crate::acl::{Acl, Login};
use crate::backlog::{Backlog, Budget, STALL_TIMEOUT};
use crate::blocking::Waiters;
use crate::cluster::{Cluster, ClusterUpdates, STREAMS, Stop};
use crate::commands::{Busy, RuntimeSettings, Slowlog, Turn};
use crate::connection::{Connection, Next, PIECE};
use crate::control::DONE;
use crate::engine::Engine;
use crate::expiry::Expiry;
use crate::idle::{self, Sweep};
use crate::listener::Listener;
use crate::logins::Pause;
use crate::lua::Scripts;
use crate::metrics::Metrics;
use crate::protected_mode::DENIED;
use crate::pubsub::{Outbox, Publication, Subscriptions};
use crate::relay::{self, LINKS, Route, View};
use crate::sentinel::{self, Sentinel};
use crate::{invalidation, tls, turn};

const LISTENER: Token = Token(usize::MAX);
const WAKER: Token = Token(usize::MAX - 1);
/// The longest time that a standalone server waits for events, so that it removes expired keys even when
/// idle.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// The number of hash table partitions in a standalone server.
const PARTS: usize = 256;
/// The maximum number of empty reply buffers that are kept for reuse.
const MAX_SPARE_BUFFERS: usize = 64;
/// Once an event loop pass has produced this many bytes to replicate, the remaining requests wait for the
/// next pass.
const MAX_PASS_BYTES: usize = 64 << 20;
/// The largest number of unfinished TLS handshakes.
const MAX_HANDSHAKES: usize = 2048;

/// The cache server's state, including its listeners, client connections and data.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) poll: Poll,
    waker: Arc<Waker>,
    /// The listeners for clients. The flag is true for the Sentinel port.
    listeners: Vec<(Listener, bool)>,
    pub(crate) connections: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// The maximum number of open connections.
    max_clients: usize,
    /// The number of file descriptors available for client connections, including those needed to relay them
    /// to the primary.
    descriptors: usize,
    /// This node's view of the primary and its peers. Only set in an unsharded cluster.
    pub(crate) view: Option<View>,
    /// When the connections were last checked against `view`.
    pub(crate) routes_checked: Instant,
    pub(crate) sweep: Sweep,
    /// How many connections were accepted so far.
    count: u64,
    /// The connections to serve in the next pass, even without a readiness event.
    busy: Vec<usize>,
    /// The connections that are paused until replication has caught up.
    deferred: Vec<usize>,
    /// The connections with replies that are waiting for replica acknowledgments.
    pub(crate) holding: BTreeSet<usize>,
    /// The connections that got output while they weren't being served, such as a pub/sub message, and must
    /// be flushed.
    pub(crate) woken: Vec<usize>,
    /// The connections whose command must be retried, because it is waiting for a shard handover, a primary
    /// or replicas.
    blocked: BTreeSet<usize>,
    /// The shared memory budget for buffered requests. `starved` lists the connections that need more of it.
    backlogs: Arc<Budget>,
    starved: BTreeSet<usize>,
    /// A standalone server's metrics, and the time of their last update.
    figures: Option<(Arc<Metrics>, Instant)>,
    /// Maps each client ID to its index in `connections`.
    pub(crate) places: BTreeMap<ClientId, usize>,
    /// The keys that clients have cached, and their pending invalidations.
    pub(crate) tracking: Tracking,
    /// True if connections may be waiting to be accepted.
    waiting: bool,
    pub(crate) expiry: Expiry,
    pub(crate) engine: Engine,
    pub(crate) watches: Watches,
    pub(crate) waiters: Waiters,
    pub(crate) subscriptions: Subscriptions,
    /// The messages that the current request has published.
    pub(crate) published: Vec<Publication>,
    /// The total size of `published`.
    pub(crate) published_bytes: usize,
    pub(crate) outbox: Outbox,
    /// True if the current request may have caused keyspace events or published messages.
    pub(crate) needs_dispatch: bool,
    /// True if the current request has executed `SWAPDB`. It emits no keyspace events, so all blocked clients
    /// must be rechecked.
    pub(crate) has_swapped_databases: bool,
    /// The Lua interpreter, created on first use.
    pub(crate) scripts: Option<Box<Scripts>>,
    /// The state of a slow script, set while it is paused to let other clients be served.
    pub(crate) busy_script: Option<Busy>,
    pub(crate) sentinel: Sentinel,
    pub(crate) acl: Acl,
    /// True if SIGHUP has asked to load the ACL file.
    pub(crate) is_load_requested: Arc<AtomicBool>,
    /// The connections that are paused after a failed login, oldest first.
    pub(crate) pauses: VecDeque<Pause>,
    pub(crate) settings: RuntimeSettings,
    pub(crate) slowlog: Slowlog,
    pub(crate) counts: Counts,
    pub(crate) started: Instant,
    pub(crate) clock: Clock,
    /// A pool of empty reply buffers, so that idle connections don't each keep one.
    spare: Vec<Vec<u8>>,
    /// The read buffer that all connections share. `words` holds the byte ranges of the current request's
    /// arguments.
    piece: Option<Box<[u8]>>,
    pub(crate) words: Vec<Range<usize>>,
}

impl Server {
    /// Creates a server without ports, which may use this many file descriptors.
    pub(crate) fn new(descriptors: usize) -> io::Result<Server> {
        let poll = Poll::new()?;
        Ok(Server {
            listeners: Vec::new(),
            waker: Arc::new(Waker::new(poll.registry(), WAKER)?),
            poll,
            connections: Vec::new(),
            free: Vec::new(),
            max_clients: usize::MAX,
            descriptors: node::clients_of(descriptors),
            view: None,
            routes_checked: Instant::now(),
            sweep: Sweep::default(),
            count: 0,
            busy: Vec::new(),
            deferred: Vec::new(),
            holding: BTreeSet::new(),
            woken: Vec::new(),
            blocked: BTreeSet::new(),
            backlogs: Budget::new(None),
            starved: BTreeSet::new(),
            figures: None,
            places: BTreeMap::new(),
            tracking: Tracking::with_random_seed(SHARDS.into()),
            waiting: false,
            expiry: Expiry::default(),
            engine: Engine::Alone(Box::new(Store::with_random_seed(PARTS))),
            watches: Watches::default(),
            waiters: Waiters::default(),
            subscriptions: Subscriptions::default(),
            published: Vec::new(),
            published_bytes: 0,
            outbox: Outbox::default(),
            needs_dispatch: false,
            has_swapped_databases: false,
            scripts: None,
            busy_script: None,
            sentinel: Sentinel::default(),
            acl: Acl::default(),
            is_load_requested: Arc::default(),
            pauses: VecDeque::new(),
            settings: RuntimeSettings::default(),
            slowlog: Slowlog::default(),
            counts: Counts::default(),
            started: Instant::now(),
            clock: Clock::default(),
            spare: Vec::new(),
            piece: None,
            words: Vec::new(),
        })
    }

    /// Accepts clients from a listening socket. `is_sentinel` is true for the Sentinel port.
    pub(crate) fn open_port(
        &mut self,
        socket: std::net::TcpListener,
        tls: Option<&Tls>,
        is_sentinel: bool,
    ) -> io::Result<()> {
        let listener = if let Some(tls) = tls {
            // Reserve file descriptors for pending TLS handshakes, so that they can't crowd out established
            // clients.
            let handshakes = MAX_HANDSHAKES.min(self.descriptors / 4);
            self.descriptors -= handshakes;
            let admitted = tls::admit(socket, tls, handshakes, self.waker())?;
            Listener::Tls { admitted, requires_certificate: !tls.admits_anonymous() }
        } else {
            socket.set_nonblocking(true)?;
            let mut socket = TcpListener::from_std(socket);
            self.poll.registry().register(&mut socket, LISTENER, Interest::READABLE)?;
            Listener::Plain(socket)
        };
        self.listeners.push((listener, is_sentinel));
        Ok(())
    }

    /// Returns a handle that wakes the event loop from another thread.
    pub(crate) fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    /// Limits the memory for keys and values.
    pub(crate) fn limit(&mut self, limit: Limit) {
        match &mut self.engine {
            Engine::Alone(store) => store.set_limit(limit),
            Engine::Cluster(cluster) => cluster.node.set_limit(limit),
        }
    }

    /// Limits the number of clients, and the total bytes of requests buffered for clients that aren't reading
    /// their replies.
    pub(crate) fn limit_clients(&mut self, clients: Option<NonZero<usize>>, backlog: Option<usize>) {
        self.backlogs = Budget::new(backlog);
        match clients.map(NonZero::get) {
            Some(wanted) if wanted > self.descriptors => {
                tracing::warn!(
                    wanted,
                    possible = self.descriptors,
                    "`ulimit -n` allows fewer clients than --maxclients"
                );
            }
            Some(wanted) => self.max_clients = wanted,
            None => {}
        }
    }

    /// Starts updating a standalone server's metrics, and returns them.
    pub(crate) fn publish_figures(&mut self) -> Arc<Metrics> {
        Arc::clone(&self.figures.insert((Arc::default(), Instant::now())).0)
    }

    /// Returns the connection at index `place`, or `None` if it is closed or currently being served.
    pub(crate) fn connection(&self, place: usize) -> Option<&Connection> {
        self.connections[place].as_ref()
    }

    /// Sets the server's clock.
    pub(crate) fn read_time_of(&mut self, clock: Clock) {
        self.clock = clock;
    }

    /// Switches the server to cluster mode.
    pub(crate) fn join(&mut self, cluster: Cluster) {
        self.clock = cluster.clock().clone();
        self.engine = Engine::Cluster(Box::new(cluster));
    }

    /// Stops the Raft thread, if there is one.
    pub(crate) fn stop(&self) {
        if let Engine::Cluster(cluster) = &self.engine {
            cluster.stop();
        }
    }

    /// Serves clients until the process has to end.
    pub(crate) fn serve(&mut self) -> Result<Infallible, End> {
        let mut events = Events::with_capacity(1024);
        let mut is_left = false;
        let mut first_skipped = None;
        self.select_events();
        loop {
            let rest = match &self.engine {
                _ if !self.busy.is_empty() || is_left || self.expiry.has_backlog => Duration::ZERO,
                Engine::Alone(_) => POLL_TIMEOUT,
                Engine::Cluster(cluster) => cluster.rest(),
            };
            let timeouts = [self.until_next_timeout(), self.until_next_pause_ends()];
            let rest = timeouts.into_iter().flatten().fold(rest, Duration::min);
            match self.poll.poll(&mut events, Some(rest)) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(End::System(error)),
                _ => {}
            }
            let started = Instant::now();
            let mut turns = mem::take(&mut self.busy);
            for event in &events {
                self.handle_event(event, &mut turns);
            }
            is_left = self.process_cluster_events(&mut turns)?;
            self.time_out_waiters();
            self.end_pauses(&mut turns);
            self.close_idle_clients(started);
            turns.sort_unstable();
            turns.dedup();
            // Count these connections as uses of the wall clock, since commands check key expiry. Tests use
            // the count to confirm that a clock fault had an effect.
            self.clock.used(turns.len() as u64, 0);
            if let Engine::Cluster(cluster) = &self.engine
                && (cluster.is_behind() || self.outbox.is_full())
            {
                // Apply backpressure: serve no clients until replication has caught up.
                self.deferred.append(&mut turns);
            } else if !self.deferred.is_empty() {
                self.busy.append(&mut self.deferred);
            }
            // If the previous pass hit its size limit, start with the first connection that it skipped, so
            // that no connection starves.
            if let Some(first) = first_skipped.take() {
                let start = turns.partition_point(|place| *place < first);
                turns.rotate_left(start);
            }
            turns.retain(|place| {
                if self.is_full() {
                    first_skipped.get_or_insert(*place);
                    self.busy.push(*place);
                }
                !self.is_full() && self.turn(*place, self.now())
            });
            if self.tracking.is_on() {
                turns.append(&mut self.invalidate());
                turns.sort_unstable();
                turns.dedup();
                // Send invalidations first, so that they are on their way before a writer gets its reply.
                let has_invalidations = |place: &usize| {
                    self.connections[*place].as_ref().is_some_and(|known| known.has_invalidations)
                };
                turns.sort_by_key(|place| !has_invalidations(place));
            }
            // Flush subscribers first, so that they get a message no later than its publisher gets the reply.
            self.write_woken();
            // Send all replies together. A client that got its reply early would immediately send its next
            // request and cause an extra pass.
            for place in turns {
                self.write(place);
            }
            self.spare.truncate(MAX_SPARE_BUFFERS);
            if self.waiting {
                self.accept();
            }
            // Release pub/sub messages before `finish`, so that they are forwarded to the peers in this pass.
            self.release_messages(None);
            self.finish(started, self.now())?;
            if self.needs_dispatch {
                // Send notifications for the keys that `finish` expired or evicted.
                self.dispatch_events();
                self.release_messages(None);
            }
            self.write_woken();
            self.resume_starved();
            self.update_figures();
            // Send invalidations for the keys that expired in this pass.
            for place in self.invalidate() {
                self.write(place);
            }
        }
    }

    /// Records a readiness event. If it is for a client connection, adds the connection's index to `turns`.
    fn handle_event(&mut self, event: &Event, turns: &mut Vec<usize>) {
        let Token(place) = event.token();
        if event.token() == LISTENER {
            self.waiting = true;
        } else if event.token() == WAKER {
            // The wakeup may come from a finished TLS handshake or from SIGHUP. The Raft thread's events need
            // no action here, because every pass handles them.
            self.waiting |=
                self.listeners.iter().any(|(listener, _)| matches!(listener, Listener::Tls { .. }));
            self.load_users_if_requested();
        } else if place >= STREAMS {
            if let Engine::Cluster(cluster) = &mut self.engine {
                cluster.event(place);
            }
        } else if let Some(place) = place.checked_sub(LINKS) {
            if let Some(Connection { route: Route::Relayed(link), .. }) = &mut self.connections[place] {
                link.is_readable = true;
            }
            turns.push(place);
        } else if let Some(connection) = &mut self.connections[place] {
            connection.hung_up |= event.is_read_closed() || event.is_error();
            connection.readable |= event.is_readable() || connection.hung_up;
            turns.push(place);
        }
    }

    /// Flushes the connections that got output while they weren't being served, such as a pub/sub message.
    fn write_woken(&mut self) {
        for place in mem::take(&mut self.woken) {
            if let Some(connection) = &mut self.connections[place] {
                connection.is_woken = false;
            }
            self.write(place);
        }
    }

    /// Resumes the connections that are waiting for backlog memory. If none is free, disconnects the client
    /// with the largest backlog among those that have stopped reading replies.
    fn resume_starved(&mut self) {
        self.starved.retain(|place| self.connections[*place].as_ref().is_some_and(Connection::needs_backlog));
        if self.starved.is_empty() {
            return;
        }
        if self.backlogs.has_room() {
            self.busy.extend(mem::take(&mut self.starved));
            return;
        }
        let now = Instant::now();
        let stalled = self.connections.iter_mut().enumerate().filter_map(|(place, connection)| {
            let connection = connection.as_mut().filter(|connection| connection.is_behind())?;
            let since = *connection.stalled_since.get_or_insert(now);
            (now - since >= STALL_TIMEOUT).then(|| (connection.backlog.len(), place, connection.number))
        });
        if let Some((bytes, place, client)) = stalled.max() {
            tracing::warn!(
                client,
                bytes,
                limit = self.backlogs.limit,
                "closing a connection that sends requests and reads no replies; use smaller pipelines, or raise \
                 --client-query-buffer-limit"
            );
            self.close(place);
        }
    }

    fn update_figures(&mut self) {
        if let (Some((figures, updated)), Engine::Alone(store)) = (&mut self.figures, &self.engine)
            && updated.elapsed() >= POLL_TIMEOUT
        {
            let keys = store.databases().map(|(keys, _)| keys).sum();
            figures.update_without_cluster(keys, self.places.len(), self.counts);
            *updated = Instant::now();
        }
    }

    pub(crate) fn now(&self) -> Millis {
        Millis(self.clock.now().wall.0 / 1_000_000)
    }

    /// Queues pending invalidations. Returns the connections that now have data to send.
    fn invalidate(&mut self) -> Vec<usize> {
        if !self.tracking.is_on() {
            return Vec::new();
        }
        invalidation::send(&mut self.tracking, &mut self.connections, &self.places)
    }

    /// True if this pass has changed so much data that it must be sent before more requests run.
    fn is_full(&self) -> bool {
        matches!(&self.engine, Engine::Cluster(cluster) if cluster.node.changed() > MAX_PASS_BYTES || self.outbox.is_full())
    }

    /// Processes peer messages and Raft events, and applies their effects to client connections. Returns true
    /// if unprocessed messages remain.
    fn process_cluster_events(&mut self, turns: &mut Vec<usize>) -> Result<bool, End> {
        let Engine::Cluster(cluster) = &mut self.engine else { return Ok(false) };
        let mut updates = ClusterUpdates::default();
        let is_left = cluster.listen(self.poll.registry(), &mut updates)?;
        // In async mode, retry blocked clients in every pass, because any acknowledgement may complete a
        // `WAIT`.
        let should_retry = updates.should_retry || cluster.is_async();
        let is_doubtful = cluster.may_have_been_deposed();
        if updates.should_retry {
            self.check_routes(turns);
            self.update_sentinel();
        }
        for (stream, request) in updates.links {
            self.accept_link(stream, request);
        }
        if self.tracking.is_on() {
            if is_doubtful {
                self.tracking.clear();
            }
            updates.moved.iter().for_each(|shard| self.tracking.move_away(*shard));
            // Send the client-side cache invalidations immediately, even if earlier replies are still waiting
            // for replication.
            for place in self.invalidate() {
                self.write(place);
            }
        }
        self.deliver_forwarded();
        if !updates.moved.is_empty() {
            self.close_shard_channels(&updates.moved);
        }
        if updates.should_retry && self.waiters.len() > 0 {
            self.redirect_waiters();
            self.dispatch_events();
        }
        if should_retry {
            turns.extend(mem::take(&mut self.blocked));
        }
        for ((place, number), response) in updates.answers {
            let connection = self.connections.get_mut(place).and_then(Option::as_mut);
            let Some(connection) = connection.filter(|connection| connection.number == number) else {
                continue;
            };
            match response {
                Ok(text) if text == DONE => reply::status(&mut connection.replies, DONE),
                Ok(text) => reply::text(&mut connection.replies, text.as_bytes()),
                Err(why) => reply::error(&mut connection.replies, &why),
            }
            connection.blocked = None;
            turns.push(place);
        }
        Ok(is_left)
    }

    /// Ends an event loop pass by removing expired keys. In a cluster, also sends the pass's changes to the
    /// peers, and sends the replies that the replicas have acknowledged.
    fn finish(&mut self, started: Instant, now: Millis) -> Result<(), End> {
        self.expire_keys(started, now);
        let Engine::Cluster(cluster) = &mut self.engine else { return Ok(()) };
        let clients = self.connections.len() - self.free.len();
        cluster.finish(self.poll.registry(), now, clients, self.counts)?;
        self.tracking.changed_all(&cluster.node.take_changes(), None);
        let time = cluster.now();
        // Send invalidations before the replies to the writes that caused them. Errors recur below and are
        // handled there.
        for place in &self.holding {
            let Some(connection) = self.connections[*place].as_mut().filter(|known| known.has_repeats())
            else {
                continue;
            };
            if connection.release(|wait| cluster.node.release(wait, time)) {
                let (client, notices) = (connection.number, connection.repeats());
                let (connections, places) = (&mut self.connections, &self.places);
                let notified =
                    invalidation::send_to(client, &notices, &mut self.tracking, connections, places);
                for place in [*place].into_iter().chain(notified) {
                    let _ = connections[place].as_mut().map(Connection::write);
                }
            }
        }
        let mut over = Vec::new();
        self.holding.retain(|place| {
            let Some(connection) = &mut self.connections[*place] else { return false };
            let is_late = |since| time.saturating_sub(since) > REPLY_TIMEOUT;
            let is_good = connection.release(|wait| cluster.node.release(wait, time))
                && connection.write().is_ok()
                && !connection.waits_since().is_some_and(is_late);
            if !is_good {
                over.push(*place);
                return false;
            }
            self.spare.extend(connection.spare());
            let holds = connection.waits_since().is_some();
            match connection.next() {
                Next::Close => over.push(*place),
                Next::Again if !holds => self.busy.push(*place),
                _ => {}
            }
            holds
        });
        for place in over {
            self.close(place);
        }
        Ok(())
    }

    /// Accepts new connections on all ports.
    fn accept(&mut self) {
        self.waiting = false;
        for index in 0..self.listeners.len() {
            let error = loop {
                match self.listeners[index].0.accept() {
                    Ok(stream) => self.admit(stream, index),
                    Err(error) => break error,
                }
            };
            // After any error other than `WouldBlock`, such as running out of descriptors, accept again in
            // the next pass.
            self.waiting |= error.kind() != io::ErrorKind::WouldBlock;
        }
    }

    /// Adds a connection from the listener at `index`, unless protected mode denies the client.
    fn admit(&mut self, mut stream: Stream<TcpStream>, index: usize) {
        let (listener, is_sentinel) = &self.listeners[index];
        let is_untrusted = !listener.trusts(stream.socket());
        if is_untrusted && self.denies_untrusted() {
            // Ignore write errors, because the connection is closed anyway.
            let _ = stream.write(DENIED);
            return stream.announce_end();
        }
        if *is_sentinel && !self.sentinel.is_open() {
            return sentinel::reject(stream);
        }
        if let Some(place) = self.add(stream, *is_sentinel)
            && let Some(connection) = &mut self.connections[place]
        {
            connection.is_untrusted = is_untrusted;
        }
    }

    /// Adds a connection and returns its index. If the client limit is reached, closes it with an error
    /// instead.
    pub(crate) fn add(&mut self, mut stream: Stream<TcpStream>, is_sentinel: bool) -> Option<usize> {
        // In an unsharded cluster, each client may need a second descriptor to be relayed to the primary.
        let possible = if self.view.is_some() { self.descriptors / 2 } else { self.descriptors };
        if self.connections.len() - self.free.len() >= self.max_clients.min(possible) {
            // Ignore write errors, because the connection is closed anyway.
            let _ = stream.write(b"-ERR max number of clients reached\r\n");
            return None;
        }
        let place = self.free.pop().unwrap_or(self.connections.len());
        let registry = self.poll.registry();
        let is_registered = registry
            .register(stream.socket_mut(), Token(place), Interest::READABLE | Interest::WRITABLE)
            .and_then(|()| stream.socket().set_nodelay(true))
            .and_then(|()| idle::set_keepalive(stream.socket(), self.settings.keepalive()))
            .is_ok();
        if place == self.connections.len() {
            self.connections.push(None);
        }
        if is_registered {
            self.count += 1;
            let backlog = Backlog::new(Arc::clone(&self.backlogs));
            let mut connection = Connection::new(stream, self.count, self.now(), backlog);
            connection.login = Login::anonymous(self.acl.users());
            if is_sentinel {
                connection.is_sentinel = true;
                connection.route = Route::Direct(None);
            }
            self.connections[place] = Some(connection);
            self.places.insert(self.count, place);
            self.busy.push(place);
        } else {
            self.free.push(place);
        }
        is_registered.then_some(place)
    }

    /// Reads and executes requests. Returns whether the connection is still open.
    fn turn(&mut self, place: usize, now: Millis) -> bool {
        let Some(mut connection) = self.connections[place].take() else { return false };
        if connection.replies.capacity() == 0 {
            connection.replies = self.spare.pop().unwrap_or_default();
        }
        // Allocate a new read buffer if the shared one is in use by a client that is running a slow script.
        let mut piece = self.piece.take().unwrap_or_else(|| vec![0; PIECE].into());
        let mut turn = Turn::new(self, &mut connection, place, now);
        let mut is_open = !turn.connection.route.parses_requests() || turn::serve(&mut turn, &mut piece);
        // Check the route again, because the requests above may have switched the connection to relaying or
        // draining.
        if is_open && !turn.connection.route.parses_requests() {
            is_open = relay::serve(&mut turn, &mut piece);
        }
        if connection.waits_since().is_some() {
            self.holding.insert(place);
        }
        if connection.needs_backlog() {
            self.starved.insert(place);
        }
        if connection.retries() {
            self.blocked.insert(place);
        }
        self.connections[place] = Some(connection);
        self.piece = Some(piece);
        if !is_open {
            self.close(place);
        }
        is_open
    }

    /// Serves the other connections while a script is busy. Readiness events are left for the next pass.
    pub(crate) fn serve_others(&mut self, now: Millis) {
        self.accept();
        // End expired login delays, so that a client that mistyped its password can still log in and kill the
        // script.
        self.end_pauses(&mut Vec::new());
        for place in 0..self.connections.len() {
            if let Some(connection) = &mut self.connections[place] {
                connection.readable = true;
            }
            if self.turn(place, now) {
                self.write(place);
            }
        }
        self.busy.sort_unstable();
        self.busy.dedup();
    }

    /// Sends a connection's replies, except those waiting for replication. Then reschedules or closes the
    /// connection if needed.
    fn write(&mut self, place: usize) {
        let Some(connection) = &mut self.connections[place] else { return };
        let next = connection.write().map(|()| connection.next());
        self.spare.extend(connection.spare());
        match next {
            Ok(Next::Wait) => {}
            Ok(Next::Again) => self.busy.push(place),
            Ok(Next::Close) | Err(_) => self.close(place),
        }
    }

    pub(crate) fn close(&mut self, place: usize) {
        if let Some(mut connection) = self.connections[place].take() {
            connection.stream.announce_end();
            connection.transaction.end(connection.number, &mut self.watches);
            self.places.remove(&connection.number);
            self.tracking.remove(connection.number);
            self.subscriptions.remove_client(connection.number);
            if let Some(ticket) = connection.ticket() {
                self.waiters.remove(ticket);
            }
        }
        self.holding.remove(&place);
        self.blocked.remove(&place);
        self.free.push(place);
    }
}

/// The reason that the server stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
    #[error("{0}")]
    System(#[from] io::Error),
    #[error("{0}")]
    Cluster(#[from] Stop),
}
