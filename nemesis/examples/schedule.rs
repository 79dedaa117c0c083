//! Plays a schedule of faults: `cargo run -p nemesis --example schedule`.
//!
//! The schedule names roles, such as the leader. They are resolved when a fault begins. To break a real
//! cluster, implement [`Target`](nemesis::Target), and call `fault.inject(target)` and `fault.heal(target)`
//! where this example prints.
#![expect(clippy::print_stdout, reason = "an example shows its result")]

use nemesis::{BadSchedule, Nemesis, NodeId, Roles, Schedule, Seen, Time, Turn, cluster};

const SCHEDULE: &str = r#"
[[step]]
at = "1s"
lasting = "2s"
fault = "partition"
shape = "isolate-leader"

[[step]]
at = "2s"
every = "3s"
lasting = "500ms"
fault = "kill"
nodes = ["n3"]
"#;

fn main() -> Result<(), BadSchedule> {
    let nodes = cluster(3);
    let roles = Roles::single(nodes);
    let schedule = Schedule::parse(SCHEDULE, &roles)?;
    let seed = 1;
    let mut nemesis = Nemesis::playing(schedule, roles, seed, Time::seconds(9));
    let mut now = Time::default();
    loop {
        // A real caller would report the current leader here, so that the nemesis can resolve
        // `isolate-leader`.
        let seen = Seen { leader: Some(NodeId(1)), ..Seen::default() };
        match nemesis.next_turn(now, &seen, &mut |_| true) {
            Turn::Inject(fault) => println!("{now} inject {fault}"),
            Turn::Heal(fault) => println!("{now} heal   {fault}"),
            Turn::Skip(aim, why) => println!("{now} skip   {aim}: {why}"),
            // A real caller would sleep here. The example just advances its clock.
            Turn::Wait(until) => now = until,
            Turn::Done => return Ok(()),
        }
    }
}
