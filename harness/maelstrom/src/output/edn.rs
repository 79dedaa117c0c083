//! Renders `results.edn`, with the subset of Maelstrom's result keys that the Gossip Glomers challenges use.
//!
//! Scripts search this file line by line, so it follows Maelstrom's layout: one key per line, with all
//! latencies on a single line.

use history::Edn;
use itertools::Itertools as _;

use super::PERCENTILES;
use crate::driver::{Counts, DriverSettings, DriverVerdict, Record, Results, SetFigures};

/// A formatted EDN keyword and its value. The value may span several lines.
type Pair = (String, String);

pub(super) fn results(settings: &DriverSettings, record: &Record, results: &Results) -> String {
    let by_f = results.by_f.iter().map(|(f, counts)| pair(f, map(stats(counts, counts.ok > 0))));
    let all_succeed = results.by_f.iter().all(|(f, counts)| counts.ok > 0 || f == "crash");
    let stats = [stats(&results.ops, all_succeed), vec![pair("by-f", map(by_f.collect()))]].concat();

    let fraction = results.ops.ok_fraction();
    let is_available = settings.availability.is_none_or(|required| fraction >= required);
    let availability = vec![pair("valid?", is_available), pair("ok-fraction", Edn::Float(fraction))];

    let (clients, servers) = (record.journal.clients, record.journal.servers);
    let traffic = |sent: u64, received: u64, has_ratio: bool| {
        let mut pairs = vec![pair("send-count", sent), pair("recv-count", received), pair("msg-count", sent)];
        let ratio = results.ops.per_op(sent).filter(|_| has_ratio);
        pairs.extend(ratio.map(|ratio| pair("msgs-per-op", Edn::Float(ratio))));
        map(pairs)
    };
    let net = vec![
        pair("all", traffic(clients.sent + servers.sent, clients.received + servers.received, true)),
        pair("clients", traffic(clients.sent, clients.received, false)),
        pair("servers", traffic(servers.sent, servers.received, true)),
        pair("valid?", true),
    ];

    let mut workload = results.set.as_ref().map_or_default(set);
    workload.push(pair("valid?", validity(&results.workload)));
    let mut all = vec![
        pair("stats", map(stats)),
        pair("availability", map(availability)),
        pair("net", map(net)),
        pair("workload", map(workload)),
    ];
    all.extend(results.verdict.reason().map(|reason| pair("reason", Edn::Text(reason.to_owned()))));
    all.push(pair("valid?", validity(&results.verdict)));
    map(all) + "\n"
}

fn stats(Counts { count, ok, fail, info, .. }: &Counts, is_valid: bool) -> Vec<Pair> {
    vec![
        pair("valid?", is_valid),
        pair("count", count),
        pair("ok-count", ok),
        pair("fail-count", fail),
        pair("info-count", info),
    ]
}

fn set(figures: &SetFigures) -> Vec<Pair> {
    let list = |elements: &[u64]| format!("({})", elements.iter().join(" "));
    let mut pairs = vec![
        pair("attempt-count", figures.attempted),
        pair("stable-count", figures.latencies.len()),
        pair("stale-count", figures.latencies.iter().filter(|latency| **latency > 0).count()),
        pair("lost-count", figures.lost.len()),
        pair("lost", list(&figures.lost)),
        pair("never-read-count", figures.never_read.len()),
        pair("never-read", list(&figures.never_read)),
    ];
    let quantiles = ["0", "0.5", "0.95", "0.99", "1"].into_iter().zip(PERCENTILES);
    let latencies = quantiles
        .filter_map(|(name, percentile)| Some(format!("{name} {}", figures.latency(percentile)?)))
        .join(", ");
    if !latencies.is_empty() {
        pairs.push(pair("stable-latencies", format!("{{{latencies}}}")));
    }
    pairs
}

fn validity(verdict: &DriverVerdict) -> &'static str {
    match verdict {
        DriverVerdict::Valid => "true",
        DriverVerdict::Invalid(_) => "false",
        DriverVerdict::Unknown(_) => ":unknown",
    }
}

fn pair(key: &str, value: impl std::fmt::Display) -> Pair {
    (format!(":{key}"), value.to_string())
}

/// Formats an EDN map, aligning each value's continuation lines with its first line.
fn map(pairs: Vec<Pair>) -> String {
    let indented = |(key, value): Pair| {
        format!("{key} {}", value.replace('\n', &format!("\n  {}", " ".repeat(key.len()))))
    };
    format!("{{{}}}", pairs.into_iter().map(indented).join(",\n "))
}
