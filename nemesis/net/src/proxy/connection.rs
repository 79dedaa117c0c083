//! Proxies one TCP connection, forwarding bytes in both directions while its link isn't partitioned.

use std::convert::Infallible;
use std::io;
use std::net::Shutdown;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until, timeout};

use super::budget::IN_TRANSIT;
use super::chain::{Chain, Item, Next, Sampling};
use super::gate::{Counters, GateState, HeldBytes, OpenConnection, State, Toxics, count};
use super::toxic::Direction;

/// The size of the read buffer.
const BUFFER: usize = 16 * 1024;

/// Closes with RST instead of FIN: data in transit is lost, and the other side sees an error.
pub(super) fn reset(stream: &TcpStream) {
    if let Err(error) = socket2::SockRef::from(stream).set_linger(Some(Duration::ZERO)) {
        tracing::debug!(%error, "a connection ends without a reset");
    }
}

/// The ways in which a connection can end before both sides have closed it.
enum Broken {
    /// The connection is reset, because its link was cut, a socket failed, or a toxic requested it.
    Reset,
    /// A toxic closed the connection without a reset.
    Closed,
}

impl From<io::Error> for Broken {
    fn from(_: io::Error) -> Broken {
        Broken::Reset // the error is not reported; the other end sees the reset
    }
}

/// A connection, and the state of its link.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) gate: watch::Receiver<GateState>,
    pub(super) toxics: watch::Receiver<Toxics>,
    pub(super) sampling: Sampling,
    /// The random seed for toxics.
    pub(super) seed: u64,
    /// The link's cut count when this connection was admitted. A higher count means that the connection has
    /// been cut.
    pub(super) cuts_before: u64,
    pub(super) counters: Arc<Counters>,
}

impl Connection {
    /// Connects to the target and moves bytes until both directions have ended, or one fails.
    pub(super) async fn carry(mut self, mut client: TcpStream, upstream: &str, _alive: OpenConnection) {
        let Ok(mut server) = self.connect(&client, upstream).await else { return reset(&client) };
        if let Err(Broken::Reset) = self.exchange(&mut client, &mut server).await {
            self.reset_both(client, server).await;
        }
    }

    /// Resets both ends of the connection. If a partition is holding the link's traffic, waits until it
    /// heals, because a reset would carry information across the partition.
    async fn reset_both(&mut self, client: TcpStream, server: TcpStream) {
        loop {
            let was_cut = self.open().await.is_err();
            let gate = self.gate.borrow(); // Holding this read lock blocks `sever`.
            if was_cut || self.passable(&gate) {
                reset(&client);
                reset(&server);
                drop((client, server)); // Close both sockets while still holding the lock.
                return;
            }
        }
    }

    async fn connect(&mut self, client: &TcpStream, upstream: &str) -> Result<TcpStream, Broken> {
        let waiting = self.clone();
        tokio::select! {
            biased;
            opened = self.open() => opened?,
            never = waiting.count_first_bytes(client) => match never {},
        }
        let way = self.counters.ways.to(upstream);
        tokio::select! {
            biased;
            () = self.cut() => Err(Broken::Reset),
            connected = TcpStream::connect(&*way) => Ok(connected?),
        }
    }

    /// Counts the first bytes on a connection that was opened while a partition was holding the link's
    /// traffic. The bytes stay in the socket until the link heals.
    async fn count_first_bytes(&self, client: &TcpStream) -> Infallible {
        let mut buffer = vec![0; BUFFER];
        if let Ok(length) = client.peek(&mut buffer).await {
            count(&self.counters.bytes, length);
        }
        std::future::pending().await
    }

    async fn exchange(&self, client: &mut TcpStream, server: &mut TcpStream) -> Result<(), Broken> {
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let forth = pin!(self.clone().pump(Direction::Upstream, from_client, to_server));
        let back = pin!(self.clone().pump(Direction::Downstream, from_server, to_client));
        match select(forth, back).await {
            Either::Left((Ok(()), other)) | Either::Right((Ok(()), other)) => other.await,
            // One direction has failed. Give the other direction time to deliver the bytes that latency
            // toxics are still delaying.
            Either::Left((broken, other)) | Either::Right((broken, other)) => {
                let _late_or_broken = timeout(self.longest_delay(), other).await;
                broken
            }
        }
    }

    /// Returns the maximum total delay of the latency toxics.
    fn longest_delay(&self) -> Duration {
        let toxics = self.toxics.borrow();
        let delays = toxics.iter().map(|(_, toxic)| toxic.effect.max_latency());
        delays.fold(Duration::ZERO, Duration::saturating_add)
    }

    /// Forwards data in one direction, followed by the end of the stream.
    async fn pump(
        mut self,
        direction: Direction,
        mut from: ReadHalf<'_>,
        to: WriteHalf<'_>,
    ) -> Result<(), Broken> {
        let start = Instant::now();
        let mut chain = Chain::new(direction, self.seed, self.sampling);
        chain.update(Duration::ZERO, &self.toxics.borrow_and_update());
        let mut buffer = vec![0; BUFFER];
        let mut held = HeldBytes::new(Arc::clone(&self.counters));
        let mut memory = IN_TRANSIT.share();
        let mut has_ended = false;
        // Create these futures outside the loop. They rarely complete, so recreating them for each read would
        // be wasteful.
        let mut cut = pin!(self.clone().into_cut());
        let mut change = pin!(next_change(self.toxics.clone()));
        loop {
            let mut wake = None;
            if !chain.is_empty() {
                let next = chain.next(start.elapsed());
                held.set(chain.held());
                match next {
                    Next::Out(passing) => {
                        self.counters.count_disturbed(&passing);
                        match passing.item {
                            Item::Bytes(bytes) => self.deliver(&bytes, &to, direction).await?,
                            Item::End => return self.forward_end(&to).await,
                            Item::Close => return Err(Broken::Closed),
                            Item::Reset => return Err(Broken::Reset),
                        }
                        // Yield to other tasks periodically, because many small slices may be due in a row.
                        consume_budget().await;
                        if !self.toxics.has_changed().unwrap_or(true) {
                            continue;
                        }
                        wake = Some(Instant::now());
                    }
                    Next::Wait(due) => wake = due.map(|due| start + due),
                }
            }
            memory.set(chain.memory());
            let may_read =
                !has_ended && (chain.is_empty() || !chain.is_full(start.elapsed(), memory.may_grow()));
            tokio::select! {
                biased;
                () = &mut cut => return Err(Broken::Reset),
                changed = &mut change => {
                    changed?;
                    chain.update(start.elapsed(), &self.toxics.borrow_and_update());
                    held.set(chain.held());
                    change.set(next_change(self.toxics.clone()));
                }
                read = from.read(&mut buffer), if may_read => match read {
                    Ok(length @ 1..) => {
                        count(&self.counters.received[direction as usize], length);
                        if chain.is_empty() {
                            self.deliver(&buffer[..length], &to, direction).await?;
                        } else {
                            chain.push(start.elapsed(), Item::Bytes(Bytes::copy_from_slice(&buffer[..length])));
                        }
                    }
                    ended => {
                        has_ended = true;
                        chain.push(start.elapsed(), if ended.is_ok() { Item::End } else { Item::Reset });
                    }
                },
                () = until(wake) => {}
            }
        }
    }

    async fn deliver(
        &mut self,
        mut bytes: &[u8],
        to: &WriteHalf<'_>,
        direction: Direction,
    ) -> Result<(), Broken> {
        let written = self.write_if_open(bytes, to)?;
        count(&self.counters.sent[direction as usize], written);
        bytes = &bytes[written..];
        while !bytes.is_empty() {
            if self.gate.borrow().state != State::Open {
                count(&self.counters.bytes, bytes.len());
            }
            self.open().await?;
            tokio::select! {
                biased;
                changed = self.gate.changed() => changed.map_err(|_| Broken::Reset)?,
                ready = to.writable() => {
                    ready?;
                    let written = self.write_if_open(bytes, to)?;
                    count(&self.counters.sent[direction as usize], written);
                    bytes = &bytes[written..];
                }
            }
        }
        Ok(())
    }

    /// Writes as much as the socket accepts if the link is open, otherwise nothing. Returns the number of
    /// bytes.
    fn write_if_open(&self, bytes: &[u8], to: &WriteHalf<'_>) -> io::Result<usize> {
        let gate = self.gate.borrow(); // Holding this read lock blocks `sever`.
        if !self.passable(&gate) {
            return Ok(0);
        }
        match to.try_write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            other => other,
        }
    }

    /// Forwards the end of the stream when the link is open.
    async fn forward_end(&mut self, to: &WriteHalf<'_>) -> Result<(), Broken> {
        loop {
            self.open().await?;
            if self.shut_down_if_open(to.as_ref())? {
                return Ok(());
            }
        }
    }

    /// Shuts down the sending side if the link is open. Returns whether it did.
    fn shut_down_if_open(&self, to: &TcpStream) -> io::Result<bool> {
        let gate = self.gate.borrow(); // Holding this read lock blocks `sever`.
        let passable = self.passable(&gate);
        if passable {
            socket2::SockRef::from(to).shutdown(Shutdown::Write)?;
        }
        Ok(passable)
    }

    /// Whether this connection may carry traffic now.
    fn passable(&self, gate: &GateState) -> bool {
        gate.state == State::Open && gate.cuts == self.cuts_before
    }

    /// Waits until the link is open. Fails if this connection was cut.
    async fn open(&mut self) -> Result<(), Broken> {
        let cuts_before = self.cuts_before;
        let passable = |gate: &GateState| gate.cuts != cuts_before || gate.state == State::Open;
        let gate = self.gate.wait_for(passable).await.map_err(|_| Broken::Reset)?;
        if gate.cuts == cuts_before { Ok(()) } else { Err(Broken::Reset) }
    }

    /// Returns when this connection has been cut.
    async fn cut(&mut self) {
        let cuts_before = self.cuts_before;
        // An error means that the `LinkGate` was dropped, which also breaks the connection.
        let _gone_or_cut = self.gate.wait_for(|gate| gate.cuts != cuts_before).await;
    }

    async fn into_cut(mut self) {
        self.cut().await;
    }
}

/// Returns when the toxics have changed.
async fn next_change(mut toxics: watch::Receiver<Toxics>) -> Result<(), Broken> {
    toxics.changed().await.map_err(|_| Broken::Reset)
}

/// Sleeps until `wake`, or forever if it is `None`.
async fn until(wake: Option<Instant>) {
    match wake {
        Some(wake) => sleep_until(wake).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use nemesis::Sever;
    use tokio::net::TcpListener;

    use super::*;
    use crate::proxy::engine::LinkGate;

    /// Both ends of a new connection.
    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connected = TcpStream::connect(listener.local_addr().unwrap());
        let (near, far) = tokio::join!(connected, listener.accept());
        (near.unwrap(), far.unwrap().0)
    }

    async fn connection(link: &LinkGate) -> Connection {
        let (client, _far) = pair().await;
        link.entry().admit(&client).expect("an open link admits it").0
    }

    #[tokio::test]
    async fn held_link_passes_neither_bytes_nor_the_end() {
        let link = LinkGate::open();
        let connection = connection(&link).await;
        let (mut near, far) = pair().await;
        // Simulate a race in which the link is held after the connection saw it open, but before the write.
        link.partition(Sever::Hold);
        assert!(!connection.shut_down_if_open(&near).unwrap());
        assert_eq!(connection.write_if_open(b"bytes", &near.split().1).unwrap(), 0);
        let nothing = far.try_read(&mut [0]).unwrap_err();
        assert_eq!(nothing.kind(), io::ErrorKind::WouldBlock);

        link.heal_partition();
        assert!(connection.shut_down_if_open(&near).unwrap());
        far.readable().await.unwrap();
        assert_eq!(far.try_read(&mut [0]).unwrap(), 0);
    }

    #[tokio::test]
    async fn held_link_delays_the_reset_of_a_failed_end() {
        let link = LinkGate::open();
        let mut connection = connection(&link).await;
        let ((near, _dialler), (server, far)) = (pair().await, pair().await);
        link.partition(Sever::Hold);
        let resetting = tokio::spawn(async move { connection.reset_both(near, server).await });
        tokio::task::yield_now().await;
        assert_eq!(far.try_read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        link.heal_partition();
        resetting.await.unwrap();
        far.readable().await.unwrap();
        assert_eq!(far.try_read(&mut [0]).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}
