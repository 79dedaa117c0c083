use nemesis::{LinkConditions, PacketCounts, Span};

use super::*;
use crate::frame::{ACK, RST, SYN};

const HOSTS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId::CLIENTS];
const LINK: Link = Link { from: NodeId(1), to: NodeId(2) };
const NOW: Duration = Duration::ZERO;
const LATER: Duration = Duration::from_hours(1);

/// Records each delivered frame's receiver, and the number in the frame's last two bytes.
impl Output for Vec<(NodeId, u16)> {
    fn deliver(&mut self, to: NodeId, frame: &[u8], _: Option<&str>) {
        self.push((to, u16::from_be_bytes(*frame.last_chunk().unwrap())));
    }

    fn discard(&mut self, _: NodeId, _: &[u8], _: &str) {}
}

/// A frame of 100 bytes from n1.
fn frame(to: [u8; 6], kind: [u8; 2], number: u16) -> Vec<u8> {
    [&to[..], &mac(LINK.from), &kind, &[0; 84], &number.to_be_bytes()].concat()
}

/// Sends 10,000 numbered frames under these conditions, one per millisecond. Returns the numbers in arrival
/// order, and the link's fault counters.
fn under(conditions: LinkConditions) -> (Vec<u16>, PacketCounts) {
    let (mut switch, mut out) = (Switch::new(&HOSTS, Duration::ZERO, 1), Vec::new());
    switch.wire(LINK).disturb(conditions);
    for number in 0..10_000 {
        switch.receive(
            Duration::from_millis(number.into()),
            LINK.from,
            &frame(mac(LINK.to), IPV4, number),
            &mut out,
        );
    }
    assert_eq!(switch.advance(LATER, &mut out), None);
    (out.into_iter().map(|(_, number)| number).collect(), switch.wire(LINK).counts().unwrap().packets)
}

#[test]
fn evidence_is_what_the_receiver_saw() {
    let (arrived, counts) = under(LinkConditions { loss: 10, ..LinkConditions::default() });
    assert!(arrived.len() as u64 == 10_000 - counts.lost && (900..1100).contains(&counts.lost));
    let (arrived, counts) = under(LinkConditions { duplicate: 10, ..LinkConditions::default() });
    assert!(arrived.len() as u64 == 10_000 + counts.duplicated && (900..1100).contains(&counts.duplicated));
    let (arrived, counts) = under(LinkConditions { reorder: 10, ..LinkConditions::default() });
    let mut highest = 0;
    let overtaken = arrived.iter().filter(|number| {
        highest = highest.max(**number);
        **number < highest
    });
    assert!(overtaken.count() as u64 == counts.overtaken && (900..1100).contains(&counts.overtaken));
}

#[test]
fn jitter_keeps_the_order() {
    let (arrived, counts) = under(LinkConditions { jitter: Span::millis(50), ..LinkConditions::default() });
    assert!(arrived.into_iter().eq(0..10_000) && counts.delayed == 10_000);
}

#[test]
fn rate_passes_its_bytes_and_a_short_backlog() {
    let passed =
        |kilobytes| under(LinkConditions { rate: Some(kilobytes), ..LinkConditions::default() }).0.len();
    assert_eq!([passed(0), passed(10), passed(100)], [0, 1000 + 50, 10_000]);
}

#[test]
fn cut_stops_broadcasts_and_frames_under_way_but_not_arp() {
    let (mut switch, mut out) = (Switch::new(&HOSTS, Duration::from_millis(5), 1), Vec::new());
    switch.receive(NOW, LINK.from, &frame(mac(LINK.to), IPV4, 1), &mut out);
    switch.wire(LINK).partition(Sever::Hold);
    switch.receive(NOW, LINK.from, &frame([0xff; 6], IPV4, 2), &mut out);
    switch.receive(NOW, LINK.from, &frame(mac(LINK.to), ARP, 3), &mut out);
    switch.receive(NOW, LINK.to, &frame(mac(LINK.from), IPV4, 4), &mut out);
    switch.advance(LATER, &mut out);
    assert_eq!(out, [(NodeId::CLIENTS, 2), (LINK.to, 3), (LINK.from, 4)]);
    assert_eq!(switch.heal_partition(LATER, LINK).bytes, 200);
}

#[test]
fn delayed_frames_are_bounded_and_arrive_at_the_heal() {
    let (mut switch, mut out) = (Switch::new(&HOSTS, Duration::ZERO, 1), Vec::new());
    switch.wire(LINK).disturb(LinkConditions { delay: Span::millis(9000), ..LinkConditions::default() });
    for number in (0..=u16::MAX).chain(0..7) {
        switch.receive(NOW, LINK.from, &frame(mac(LINK.to), IPV4, number), &mut out);
    }
    assert_eq!((switch.advance(NOW, &mut out), out.len()), (Some(Duration::from_secs(9)), 0));
    switch.calm(NOW, LINK);
    switch.advance(NOW, &mut out);
    assert!(out.iter().map(|(_, number)| *number).eq(0..=u16::MAX) && switch.overflows == 7);
}

#[test]
fn only_data_and_connection_attempts_are_traffic() {
    let traffic = |to, flags: u8, data_length: u8| {
        let mut frame = frame(to, IPV4, 0);
        frame[ETHERNET..][..10].copy_from_slice(&[0x45, 0, 0, 40 + data_length, 0, 0, 0, 0, 64, 6]);
        frame[ETHERNET + 32..][..2].copy_from_slice(&[5 << 4, flags]);
        let mut switch = Switch::new(&HOSTS, Duration::ZERO, 1);
        switch.receive(NOW, LINK.from, &frame, &mut Vec::new());
        switch.traffic(LATER).remove(&LINK)
    };
    assert_eq!(traffic(mac(LINK.to), SYN, 0), Some(LinkTraffic::new(true, LATER)));
    assert_eq!(traffic(mac(LINK.to), ACK, 9), Some(LinkTraffic::new(false, LATER)));
    for flags in [ACK, SYN | ACK, RST] {
        assert_eq!(traffic(mac(LINK.to), flags, 0), None);
    }
    assert_eq!(traffic([0xff; 6], ACK, 9), None);
}
