//! Runs a workload against a model broker, with random delays, failures and timeouts.

use history::{History, Kind, Line, NodeId, Observation, Outcome, Pairing, Process, Reader};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::generator::Workload;
use crate::slots::{ClientSlots, Turn};

pub(crate) const MILLISECOND: u64 = 1_000_000;

/// The context in which the broker executes an op.
pub(crate) struct Call<'a> {
    pub(crate) now: u64,
    pub(crate) process: Process,
    pub(crate) node: NodeId,
    pub(crate) key: &'a str,
    pub(crate) is_answer_lost: bool,
    pub(crate) rng: &'a mut ChaCha8Rng,
}

/// An op in flight. The broker executes it when it is first due, and the client gets the outcome after a
/// second delay.
struct Flight<W: Workload> {
    invocation: Observation<W::Op, W::Ret>,
    due: u64,
    outcome: Option<Outcome<W::Ret>>,
}

/// Runs about `ops` ops followed by the final reads, and returns the history.
pub(crate) fn run<W: Workload>(
    workload: &W,
    seed: u64,
    ops: u64,
    mut broker: impl FnMut(&mut Call<'_>, &W::Op) -> Outcome<W::Ret>,
) -> History<W::Op, W::Ret> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut clients = ClientSlots::new(4, vec![NodeId(1), NodeId(2)], workload.generator(seed));
    let (mut history, mut flights) = (Pairing::default(), Vec::<Flight<W>>::new());
    let mut now = 0;
    let mut index = 0;
    let mut is_healed = false;
    let mut record = |clients: &mut ClientSlots<_>, line: Observation<W::Op, W::Ret>| {
        clients.observe(&line);
        history.push(Line::Client(line));
    };
    loop {
        if !is_healed && index >= 2 * ops {
            clients.close();
        }
        let wake = match clients.next(now) {
            Turn::Ask { process, node, key, op } => {
                let invocation =
                    Observation { index, time: now, process, node: Some(node), key, kind: Kind::Invoke(op) };
                index += 1;
                record(&mut clients, invocation.clone());
                flights.push(Flight {
                    invocation,
                    due: now + rng.random_range(0..200) * MILLISECOND,
                    outcome: None,
                });
                continue;
            }
            Turn::Done if is_healed => break,
            Turn::Done => {
                is_healed = true;
                clients.conclude();
                continue;
            }
            Turn::Wait { until } => until,
        };

        let next = (0..flights.len()).min_by_key(|flight| flights[*flight].due);
        let Some(next) = next.filter(|next| wake.is_none_or(|wake| flights[*next].due <= wake)) else {
            now = wake.expect("the generator waits for nothing");
            continue;
        };
        let Flight { invocation, due, outcome } = flights.swap_remove(next);
        now = now.max(due);
        if let Some(outcome) = outcome {
            record(&mut clients, Observation { index, time: now, kind: outcome.into(), ..invocation });
            index += 1;
            continue;
        }

        let Kind::Invoke(op) = &invocation.kind else { unreachable!("it is an invocation") };
        let mishap = if is_healed || workload.ends_client(op) { u32::MAX } else { rng.random_range(0..30) };
        let key = invocation.key.as_ref().map_or("", history::Key::as_str);
        let mut call = Call {
            now,
            process: invocation.process,
            node: invocation.node.unwrap(),
            key,
            is_answer_lost: mishap == 2,
            rng: &mut rng,
        };
        let outcome = match mishap {
            0 => Outcome::Fail("refused".to_owned()),
            1 => Outcome::Info("the request was lost".to_owned()),
            2 => Outcome::Info(format!("the answer was lost: {:?}", broker(&mut call, op))),
            _ => broker(&mut call, op),
        };
        flights.push(Flight {
            invocation,
            due: now + rng.random_range(0..200) * MILLISECOND,
            outcome: Some(outcome),
        });
    }
    assert_eq!(clients.generator().given_up(), 0, "seed {seed}");
    history.finish()
}

/// Builds a history of sequential ops, one second apart. Each op is written `PROCESS F VALUE -> TYPE VALUE
/// [FIELDS]`, with JSON values.
pub(crate) fn script<O: history::Operation>(ops: &[&str]) -> Result<History<O, O::Ret>, String> {
    let mut text = String::new();
    for (op, second) in ops.iter().zip(0_u64..) {
        let (asked, answered) = op.split_once(" -> ").unwrap();
        let (asked, answered): (Vec<_>, Vec<_>) =
            (asked.splitn(3, ' ').collect(), answered.splitn(3, ' ').collect());
        let fields = answered.get(2).map_or_default(|fields| format!(",{fields}"));
        for (kind, value, fields) in [("invoke", asked[2], ""), (answered[0], answered[1], &fields)] {
            let (time, process, f) = (second * 1000 * MILLISECOND, asked[0], asked[1]);
            let line = format!(
                r#"{{"time":{time},"process":{process},"type":"{kind}","f":"{f}","value":{value}{fields}}}"#
            );
            text.extend([line, "\n".to_owned()]);
        }
    }
    Reader::new(text.as_bytes()).read_all().map_err(|error| error.to_string())
}
