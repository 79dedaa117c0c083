use nemesis::{Faults, Kind, Nemesis, NodeId, Nodes, Role, Roles, Schedule, Seen, Time};

use super::*;
use crate::addresses::mac;
use crate::frame::IPV4;
use crate::switch::{Output, Switch};

const APP: NodeId = NodeId(1);
const DB: NodeId = NodeId(2);
const NOW: Duration = Duration::ZERO;
const REQUEST: &str = "GET /hunter HTTP/1.1\r\nHost: db\r\n\r\n";
const RESPONSE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
/// The initial TCP sequence number, chosen so that sequence numbers wrap around during the first request.
const START: u32 = u32::MAX - 3;

/// A description of each frame that has arrived.
#[derive(Default)]
struct Arrivals(Vec<String>);

impl Output for Arrivals {
    fn deliver(&mut self, to: NodeId, frame: &[u8], _: Option<&str>) {
        let segment = Segment::parse(frame).unwrap();
        let flag = [(RST, "reset"), (FIN, "fin")].into_iter().find(|(flag, _)| segment.has(*flag));
        let offset = segment.sequence_number().wrapping_sub(START);
        self.0.push(format!("{to}: {} at {offset}", flag.map_or("data", |(_, name)| name)));
    }

    fn discard(&mut self, _: NodeId, _: &[u8], _: &str) {}
}

/// Returns a switch with one open connection, and a trap for this fault.
fn switch_with(fault: &str, sender: &str, on: &str) -> Switch {
    let role = |name, node| Role::new(name, Nodes::from([node]), &Kind::GENERIC, true);
    let roles = Roles::new(vec![role("app", APP), role("db", DB)], 0);
    let text = format!("[[step]]\nfault = '{fault}'\nnodes = '{sender}'\non = {{ {on} }}");
    let limit = Time::seconds(9);
    let mut nemesis = Nemesis::playing(Schedule::parse(&text, &roles).unwrap(), roles.clone(), 1, limit);
    nemesis.next_turn(Time(0), &Seen::default(), &mut |_| true);
    let mut traps = RequestTraps::new(&Faults::default(), roles, &[], 1, limit);
    traps.arm(Time(0), &nemesis, Nodes::new());

    let mut switch = Switch::new(&[APP, DB], Duration::ZERO, 1);
    switch.follower = Some(Follower::new(traps, Box::new(|name: &str| name.replace("hunter", "?"))));
    connect(&mut switch, 0);
    switch
}

fn connect(switch: &mut Switch, offset: i32) {
    send(switch, APP, SYN, offset - 1, "");
    send(switch, DB, SYN | ACK, offset - 1, "");
}

/// Sends a segment that acknowledges no data, and returns the frames that arrive.
fn send(switch: &mut Switch, from: NodeId, flags: u8, offset: i32, data: &str) -> Vec<String> {
    let (to, ports) = if from == APP { (DB, [9, 9, 0, 80]) } else { (APP, [0, 80, 9, 9]) };
    let length = u8::try_from(40 + data.len()).unwrap();
    let sequence = START.wrapping_add_signed(offset).to_be_bytes();
    let ip = [&[0x45, 0, 0, length, 0, 0, 0, 0, 64, 6][..], &[0; 10]].concat();
    let tcp = [&ports[..], &sequence, &START.to_be_bytes(), &[5 << 4, flags], &[0; 6]].concat();
    let frame = [&mac(to)[..], &mac(from), &IPV4, &ip, &tcp, data.as_bytes()].concat();
    let mut arrivals = Arrivals::default();
    switch.receive(NOW, from, &frame, &mut arrivals);
    arrivals.0
}

fn release(switch: &mut Switch, how: Release) -> Vec<String> {
    let hits = switch.follower.as_mut().unwrap().traps.take_hits();
    assert_eq!(hits.len(), 1);
    let mut arrivals = Arrivals::default();
    switch.release(NOW, hits[0].id, how, &mut arrivals);
    arrivals.0
}

#[test]
fn lost_response_stays_lost_until_the_ports_are_reused() {
    let switch = &mut switch_with("lose-response", "app", "response = 'GET /?'");
    assert_eq!(send(switch, APP, ACK, 0, REQUEST), ["n2: data at 0"]);
    assert!(send(switch, DB, ACK, 0, RESPONSE).is_empty());
    assert!(send(switch, DB, ACK, 0, RESPONSE).is_empty());

    assert_eq!(release(switch, Release::Reset), ["n1: reset at 0", "n2: reset at 0", "n2: reset at 0"]);
    assert_eq!(send(switch, DB, ACK, 0, RESPONSE), ["n2: reset at 0"]);

    connect(switch, 500);
    assert_eq!(send(switch, APP, ACK, 500, REQUEST), ["n2: data at 500"]);
}

#[test]
fn delayed_request_arrives_before_the_close_of_its_sender() {
    let switch = &mut switch_with("delay-request", "app", "request = 'GET *'");
    assert!(send(switch, APP, ACK, 0, REQUEST).is_empty());
    assert!(send(switch, APP, FIN | ACK, 34, "").is_empty());
    assert_eq!(release(switch, Release::Resume), ["n2: data at 0", "n2: fin at 34"]);
}

#[test]
fn retransmitted_and_reordered_bytes_count_once() {
    let switch = &mut switch_with("lose-request", "app", "request = 'GET /?', nth = 2");
    assert!(send(switch, APP, ACK, 10, &REQUEST[10..]).is_empty());
    for data in [&REQUEST[..10], REQUEST, REQUEST] {
        assert_eq!(send(switch, APP, ACK, 0, data), ["n2: data at 0"]);
    }
    assert!(send(switch, APP, ACK, 0, &REQUEST.repeat(2)).is_empty());
    assert_eq!(release(switch, Release::Reset)[0], "n2: reset at 34");
}

#[test]
fn excerpt_includes_frames_that_were_held_after_the_hit() {
    let switch = &mut switch_with("lose-response", "app", "response = 'GET /?'");
    send(switch, APP, ACK, 0, REQUEST);
    send(switch, DB, ACK, 0, &RESPONSE[..40]);
    send(switch, DB, ACK, 40, &RESPONSE[40..]);
    release(switch, Release::Reset);
    let excerpt = &switch.follower.as_ref().unwrap().excerpts[&0];
    assert_eq!(excerpt.expose(), format!("{REQUEST}\n{RESPONSE}").as_bytes());
}

#[test]
fn lost_push_resets_the_client_and_is_the_whole_excerpt() {
    let switch = &mut switch_with("lose-request", "db", "request = 'message news', nth = 2");
    let [first, second] = ["1", "2"].map(|id| format!(">3\r\n+message\r\n+news\r\n:{id}\r\n"));
    send(switch, APP, ACK, 0, "*2\r\n$9\r\nSUBSCRIBE\r\n$4\r\nnews\r\n");
    assert_eq!(send(switch, DB, ACK, 0, &first), ["n1: data at 0"]);
    assert!(send(switch, DB, ACK, 25, &second[..21]).is_empty());
    assert!(send(switch, DB, ACK, 46, &second[21..]).is_empty());

    assert_eq!(release(switch, Release::Reset)[..2], ["n1: reset at 25", "n2: reset at 0"]);
    assert_eq!(switch.follower.as_ref().unwrap().excerpts[&0].expose(), second.as_bytes());
}
