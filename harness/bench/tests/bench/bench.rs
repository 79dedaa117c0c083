//! Benchmarks a server with known bugs, to check that invalid measurements are discarded.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bench::raft::{Bench, Contender, Failover, Kind, Row, Table, bench, failover};
use runner::Error;
use tempfile::TempDir;

use crate::forgetful::{forgetful, write_script};

fn contender(bin: PathBuf, defect: &str) -> Contender {
    let settings = [("defect".to_owned(), defect.to_owned())].into();
    Contender { system: "raft".to_owned(), bin: Some(bin), settings }
}

/// Returns a short read benchmark, with one node per system.
fn plan(out: &TempDir, systems: Vec<Contender>) -> Bench {
    Bench {
        systems,
        nodes: 1,
        clients: vec![2],
        kinds: vec![Kind::Read],
        turn: Duration::from_millis(100),
        rounds: 1,
        keys: 100,
        drain_timeout: Duration::from_mins(2),
        out: out.path().to_owned(),
    }
}

/// Benchmarks one mock server for each of `defects`.
///
/// A process may stall on a busy machine. So if no request completed, or `is_spoiled` rejects the result, the
/// benchmark is repeated with measurements that are twice as long.
async fn measured(defects: &[&str], is_spoiled: impl Fn(&Row) -> bool) -> Table {
    let out = tempfile::tempdir().unwrap();
    let mut plan = plan(&out, defects.iter().map(|defect| contender(forgetful(), defect)).collect());
    loop {
        if defects.contains(&"silent-reads") {
            plan.drain_timeout = 2 * plan.turn;
        }
        let table = bench(&plan, |_| {}).await.unwrap();
        let row = &table.rows[0];
        if !is_spoiled(row) && !reasons(row).contains(&"no request completed during it") {
            return table;
        }
        assert!(plan.turn < Duration::from_secs(5), "{table}");
        plan.turn *= 2;
    }
}

fn reasons(row: &Row) -> Vec<&str> {
    row.discarded.iter().map(|discarded| discarded.why.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: the number of its clusters depends on the load"]
async fn correct_systems_have_figures_and_ratios() {
    let table = measured(&["none", "none"], |_| false).await;
    assert!(table.is_complete(), "{table}");
    let row = &table.rows[0];
    assert!(row.ratio.unwrap().throughput.is_some_and(|ratio| ratio > 0.0), "{table}");
    assert!(row.medians.iter().flatten().all(|sample| sample.memory > 10_000 && !sample.p99.is_zero()));
    assert_eq!(reasons(row), [""; 0]);
    assert_eq!(table.systems[1].settings["election-timeout"], "1000", "all have the same timers");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: the number of its clusters depends on the load"]
async fn system_with_errors_or_changing_leaders_has_no_figures() {
    for (defect, words) in [
        ("refused-reads", " failed, the first with: not now"),
        ("silent-reads", "2 requests failed, the first with: no response within "),
        ("endless-terms", "leadership changed from n1@t"),
    ] {
        // Retry if more than three measurements were discarded. The defective server accounts for three, so
        // any others belong to the correct server.
        let table = measured(&["none", defect], |row| row.discarded.len() > 3).await;
        let row = &table.rows[0];
        assert!(row.medians[0].is_some() && row.medians[1].is_none() && !table.is_complete(), "{table}");
        assert_eq!(row.ratio.unwrap().throughput, None, "{table}");
        assert!(reasons(row).len() > 1, "the turn is repeated: {table}");
        assert!(reasons(row).iter().all(|why| why.contains(words)), "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: the number of its clusters depends on the load"]
async fn turn_with_a_leader_change_is_repeated() {
    // Retry if no measurement was discarded. The mock changes its term in response to status requests, so a
    // timed-out request can make the change happen before the measurement.
    let table = measured(&["second-term"], |row| row.discarded.is_empty()).await;
    assert!(table.is_complete(), "{table}");
    assert_eq!(reasons(&table.rows[0]), ["leadership changed from n1@t1 to n1@t2"]);
    assert!(table.to_string().contains("turn 1 did not count: leadership changed"), "{table}");
}

#[tokio::test(flavor = "multi_thread")]
async fn benchmark_fails_if_a_node_exits() {
    let out = tempfile::tempdir().unwrap();
    let [script, end] = ["mortal", "end"].map(|name| out.path().join(name));
    let node = forgetful();
    let signal = end.display();
    // Only n2 exits. The other two nodes keep running, and could serve every request.
    let text = format!(
        "#!/bin/sh\ncase \"$*\" in *'--name n2 '*) ;; *) exec '{0}' \"$@\" ;; esac\n'{0}' \"$@\" &\n\
         until [ -e '{signal}' ]; do sleep 0.01; done\nkill -9 $!\necho 'out of luck' >&2\nexit 3\n",
        node.display()
    );
    write_script(&script, &text);
    let turns = Bench { nodes: 3, rounds: 1000, ..plan(&out, vec![contender(script, "none")]) };
    let measuring = |line: &str| {
        if line.contains("read with") {
            fs::write(&end, "").unwrap();
        }
    };
    let error = bench(&turns, measuring).await.unwrap_err();
    assert!(matches!(error, Error::Died { .. }), "{error}");
    assert!(
        error.to_string().contains("n2 exited unexpectedly (exit 3); last line of its output: out of luck"),
        "{error}"
    );
    assert!(!error.is_users());
}

#[tokio::test(flavor = "multi_thread")]
async fn impossible_benchmarks_are_rejected_before_the_start() {
    let out = tempfile::tempdir().unwrap();
    let nothing = Contender { system: "nothing".to_owned(), ..contender(forgetful(), "none") };
    let unknown = plan(&out, vec![contender(forgetful(), "none"), nothing]);
    let empty = Bench { nodes: 0, ..plan(&out, vec![contender(forgetful(), "none")]) };
    for (wrong, words) in [(unknown, "unknown system `nothing`"), (empty, "0 nodes")] {
        let error = bench(&wrong, |line| panic!("{line}")).await.unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
        assert!(error.is_users());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_measures_one_outage_per_kill() {
    let out = tempfile::tempdir().unwrap();
    let systems = vec![contender(forgetful(), "none"), contender(forgetful(), "none")];
    let asked = Failover { systems, nodes: 3, kills: 2, out: out.path().to_owned() };
    let outages = failover(&asked, |_| {}).await.unwrap();
    assert_eq!(outages.systems.len(), 2);
    for outage in &outages.systems {
        assert_eq!(outage.millis.len(), 2);
        assert!(outage.median_ms > 0.0 && outage.median_ms <= outage.max_ms, "{outages}");
        assert!(
            !outage.system.settings.contains_key("election-timeout"),
            "systems have their default settings"
        );
    }
}
