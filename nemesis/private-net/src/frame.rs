//! Ethernet frames, and the TCP segments in them (RFC 791, RFC 9293).

/// The length of the Ethernet header: receiver, sender, type.
pub(crate) const ETHERNET: usize = 14;
/// The length of an IP or TCP header without options.
const HEADER: usize = 20;

pub(crate) const IPV4: [u8; 2] = [8, 0];
pub(crate) const ARP: [u8; 2] = [8, 6];
const TCP: u8 = 6;
const UDP: u8 = 17;

pub(crate) const FIN: u8 = 1;
pub(crate) const SYN: u8 = 2;
pub(crate) const RST: u8 = 4;
pub(crate) const ACK: u8 = 16;

/// The ports of sender and receiver. On one link, they identify a connection.
pub(crate) type Ports = (u16, u16);

/// A frame with a whole TCP segment.
#[derive(Clone, Copy)]
pub(crate) struct Segment<'a> {
    ethernet: &'a [u8],
    ip: &'a [u8],
    tcp: &'a [u8],
    pub(crate) data: &'a [u8],
}

impl<'a> Segment<'a> {
    pub(crate) fn parse(frame: &'a [u8]) -> Option<Segment<'a>> {
        let (ethernet, packet) = frame.split_at_checked(ETHERNET)?;
        let fixed = packet.get(..HEADER)?;
        let is_fragment = short(fixed, 6) & 0x3fff != 0;
        if !ethernet.ends_with(&IPV4) || fixed[9] != TCP || is_fragment {
            return None;
        }
        let (ip, rest) =
            packet.get(..short(fixed, 2).into())?.split_at_checked(4 * usize::from(fixed[0] & 15))?;
        let (tcp, data) = rest.split_at_checked(4 * usize::from(rest.get(12)? >> 4))?;
        (ip.len() >= HEADER && tcp.len() >= HEADER).then_some(Segment { ethernet, ip, tcp, data })
    }

    pub(crate) fn ports(self) -> Ports {
        (short(self.tcp, 0), short(self.tcp, 2))
    }

    /// True if the segment has any of these TCP flags.
    pub(crate) fn has(self, flags: u8) -> bool {
        self.tcp[13] & flags != 0
    }

    /// Returns how many sequence numbers the segment uses. TCP only retransmits segments for which this is
    /// nonzero.
    pub(crate) fn length(self) -> usize {
        self.data.len() + usize::from(self.has(SYN)) + usize::from(self.has(FIN))
    }

    pub(crate) fn sequence_number(self) -> u32 {
        u32::from_be_bytes(self.sequence(0))
    }

    /// Returns the sequence number at `offset` in this segment.
    fn sequence(self, offset: usize) -> [u8; 4] {
        let first = u32::from(short(self.tcp, 4)) << 16 | u32::from(short(self.tcp, 6));
        first.wrapping_add(u32::try_from(offset).expect("packets are short")).to_be_bytes()
    }

    /// Builds the reset that a host sends for an unknown connection (RFC 9293, §3.10.7.1). Returns `None` if
    /// this segment is itself a reset.
    pub(crate) fn reset(self) -> Option<Vec<u8>> {
        let Segment { ethernet, ip, tcp, .. } = self;
        let (sequence, flags) = if self.has(ACK) { (&tcp[8..12], RST) } else { (&[0; 4][..], RST | ACK) };
        let ethernet = [&ethernet[6..12], &ethernet[..6], &IPV4].concat();
        let ip = [&[0x45, 0, 0, 0, 0, 0, 0, 0, 64, TCP, 0, 0], &ip[16..20], &ip[12..16]].concat();
        let tcp = [&tcp[2..4], &tcp[..2], sequence, &self.sequence(self.length()), &[5 << 4, flags], &[0; 6]]
            .concat();
        (!self.has(RST)).then(|| Segment { ethernet: &ethernet, ip: &ip, tcp: &tcp, data: &[] }.frame())
    }

    /// Returns a reset for the receiver, which has received only the first `offset` bytes of this segment.
    pub(crate) fn abort(self, offset: usize) -> Vec<u8> {
        let tcp = [&self.tcp[..4], &self.sequence(offset), &[0; 4], &[5 << 4, RST], &[0; 6]].concat();
        Segment { tcp: &tcp, data: &[], ..self }.frame()
    }

    /// Splits the segment into frames with at most `size` bytes of data.
    pub(crate) fn slices(self, size: usize) -> impl Iterator<Item = Vec<u8>> {
        self.data.chunks(size).zip((0..).step_by(size)).map(move |(data, offset)| {
            let mut tcp = self.tcp.to_vec();
            tcp[4..8].copy_from_slice(&self.sequence(offset));
            if offset + size < self.data.len() {
                tcp[13] &= !FIN;
            }
            Segment { tcp: &tcp, data, ..self }.frame()
        })
    }

    /// Serializes the headers and data as an Ethernet frame, with the correct IP length and checksums.
    fn frame(self) -> Vec<u8> {
        let mut ip = self.ip.to_vec();
        let mut segment = [self.tcp, self.data].concat();
        let length = |bytes: usize| u16::try_from(bytes).expect("packets are short").to_be_bytes();
        ip[2..4].copy_from_slice(&length(self.ip.len() + segment.len()));
        let pseudo_header = [&ip[12..20], &[0, TCP], &length(segment.len())].concat();
        set_checksum(&mut ip, 10, &[]);
        set_checksum(&mut segment, 16, &pseudo_header);
        [self.ethernet, &ip, &segment].concat()
    }
}

/// True if this IPv4 frame has a UDP datagram.
pub(crate) fn is_udp(frame: &[u8]) -> bool {
    frame.get(ETHERNET + 9) == Some(&UDP)
}

fn short(bytes: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([bytes[at], bytes[at + 1]])
}

/// Computes the Internet checksum (RFC 1071) over `before` and `bytes`, and stores it at `bytes[at..at + 2]`.
fn set_checksum(bytes: &mut [u8], at: usize, before: &[u8]) {
    bytes[at..at + 2].fill(0);
    let sum = before.chunks(2).chain(bytes.chunks(2)).fold(0_u16, |sum, pair| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)]));
        sum + u16::from(carry)
    });
    bytes[at..at + 2].copy_from_slice(&(!sum).to_be_bytes());
}
