//! Tests which requests `--nemesis requests` hits first, which it spares, and which gaps it reports.

use itertools::Itertools as _;
use nemesis::{Link, RequestCounts, RequestFault, RequestHit};

use crate::requests::{LINK, Run, WORKER, sweep};

fn required_gaps(run: &Run) -> Vec<String> {
    let rows = run.traps.counts();
    let gaps = rows.iter().flat_map(RequestCounts::gaps).filter(|gap| gap.is_required);
    gaps.map(|gap| format!("{} at {}", gap.fault.name(), gap.request.name)).collect()
}

fn pair(hit: &RequestHit) -> (&str, RequestFault) {
    (&hit.name, hit.fault)
}

/// A worker that exits after every fault, except one at its handler's write.
struct CrashOnlyWorker {
    /// The number of ticks that a restart takes.
    downtime: u64,
    /// True if the runner notices the exits.
    is_supervised: bool,
    /// The requests of each startup.
    checks: &'static [&'static str],
    /// The tick at which the current process starts.
    start: u64,
    crashes: u64,
}

impl CrashOnlyWorker {
    fn tick(&mut self, run: &mut Run, tick: u64) {
        let mut requests = Vec::new();
        if tick == self.start {
            requests.extend(self.checks);
            if self.crashes > 0 {
                requests.push("POST /requeue");
            }
        }
        if tick >= self.start {
            requests.extend(["GET /next", "GET /schedules"]);
        }
        if tick >= self.start + 5 && tick.is_multiple_of(2) {
            requests.extend(["POST /receipts", "POST /finish"]);
        }
        for name in requests {
            let Some(fault) = run.send(WORKER, name, Some(false)) else { continue };
            if name != "POST /receipts" || fault == RequestFault::Kill {
                self.crashes += 1;
                self.start = tick + self.downtime;
                if self.is_supervised {
                    run.traps.on_exit(WORKER.from);
                }
                return;
            }
        }
    }
}

#[test]
fn crash_only_worker_gets_faults_at_its_writes_but_not_at_its_startup() {
    const CHECKS: &[&str] = &["GET /schema/tables", "POST /migrate", "GET /schema/views"];
    for (downtime, is_supervised, checks) in
        [(20, true, CHECKS), (20, false, CHECKS), (100, true, CHECKS), (20, true, &[])]
    {
        let mut worker = CrashOnlyWorker { downtime, is_supervised, checks, start: 15, crashes: 0 };
        let run = Run::play(&sweep("requests"), &[], 40 + 2 * downtime, |run, tick| worker.tick(run, tick));
        let case = format!("{downtime}, {is_supervised}: {:?}", run.hits.iter().map(pair).collect_vec());

        assert!(run.traps.counts().iter().all(|row| !CHECKS.contains(&row.name.as_str())), "{case}");
        let writes = run.hits.iter().take_while(|hit| hit.name.starts_with("POST"));
        assert_eq!(writes.map(pair).unique().count(), 3 * 4, "{case}");
    }
}

#[test]
fn write_that_the_worker_survives_comes_before_further_crashes() {
    // The worker starts late, and exits after each fault at the first request of its loop.
    let mut start = 80;
    let run = Run::play(&sweep("lose-request,lose-response"), &[], 60, |run, tick| {
        run.call("POST /orders", false);
        if tick < start {
            return;
        }
        if run.send(WORKER, "POST /claim", Some(false)).is_some() {
            start = tick + 100;
            run.traps.on_exit(WORKER.from);
        } else {
            run.send(WORKER, "POST /receipts", Some(false));
        }
    });
    let names = run.hits.iter().filter(|hit| hit.from == "worker").map(|hit| &hit.name);
    itertools::assert_equal(names.take(3), ["POST /claim", "POST /receipts", "POST /receipts"]);
}

#[test]
fn no_fault_is_repeated_while_a_write_is_untested() {
    let run = Run::play(&sweep("requests"), &[], 120, |run, _| {
        for number in 0..10 {
            run.call(&format!("GET /{number}"), false);
            run.call(&format!("POST /{number}"), false);
        }
    });
    let first = &run.hits[..40];
    assert!(first.iter().all(|hit| hit.name.starts_with("POST")));
    assert!(first.iter().map(pair).all_unique());
    assert_eq!(required_gaps(&run), [""; 0]);
}

#[test]
fn roles_take_turns() {
    let run = Run::play(&sweep("lose-request"), &[], 20, |run, _| {
        for (link, number) in [LINK, WORKER].into_iter().cartesian_product(0..5) {
            run.send(link, &format!("POST /{number}"), Some(false));
        }
    });
    assert!(run.hits[..10].iter().tuple_windows().all(|(one, next)| one.from != next.from));
}

#[test]
fn idle_polls_come_after_the_work_of_clients() {
    let run = Run::play(&sweep("lose-response"), &[], 10, |run, _| {
        run.call("UPDATE jobs RETURNING id", true);
        run.call("POST /orders", false);
    });
    itertools::assert_equal(
        run.hits[..2].iter().map(|hit| &hit.name),
        ["POST /orders", "UPDATE jobs RETURNING id"],
    );
}

#[test]
fn push_waits_for_the_writes_of_its_receiver() {
    let run = Run::play(&sweep("lose-request"), &[], 10, |run, _| {
        run.send(WORKER.reverse(), "NOTIFY jobs", None);
        for name in ["POST /a", "POST /b", "POST /c"] {
            run.send(WORKER, name, Some(false));
        }
    });
    assert_eq!(run.hits.iter().position(|hit| hit.from == "db"), Some(3));
}

#[test]
fn rare_write_gets_every_fault_among_common_ones() {
    let run = Run::play(&sweep("requests"), &[], 120, |run, tick| {
        for name in ["POST /a", "POST /b", "GET /c"] {
            run.call(name, false);
        }
        if tick % 250 == 0 {
            run.call("POST /rare", false);
        }
    });
    let rare = run.hits.iter().filter(|hit| hit.name == "POST /rare");
    assert_eq!(rare.map(pair).unique().count(), 4);
}

#[test]
fn only_writes_lose_both_their_empty_and_their_other_responses() {
    let mut empty_hits = Vec::new();
    Run::play(&sweep("lose-response"), &[], 20, |run, tick| {
        let is_empty = tick % 7 == 0;
        for name in ["GET job", "SET ? NX GET"] {
            if run.call(name, is_empty).is_some() && is_empty {
                empty_hits.push(name);
            }
        }
    });
    itertools::assert_equal(empty_hits.into_iter().unique(), ["SET ? NX GET"]);
}

#[test]
fn common_writes_of_the_requested_sender_are_required() {
    // The run is too short for more than a few faults.
    let run = Run::play(&sweep("kill-at-response:app,lose-request:app"), &[], 7, |run, tick| {
        run.send(WORKER, "POST /other", Some(false));
        for number in 0..30 {
            run.call(&format!("GET /{number}"), false);
            run.call(&format!("POST /{number}"), false);
            run.send(LINK, &format!("PUBLISH {number}"), None);
        }
        if tick == 69 {
            for _ in 0..100 {
                run.call("POST /burst", false);
            }
        }
    });
    let gaps = required_gaps(&run);
    assert!(gaps.contains(&"kill at POST /7".to_owned()), "{gaps:?}");
    assert!(gaps.iter().any(|gap| gap.starts_with("lose-request at PUBLISH")), "{gaps:?}");
    for optional in ["GET", "other", "burst", "kill at PUBLISH"] {
        assert!(gaps.iter().all(|gap| !gap.contains(optional)), "{optional}: {gaps:?}");
    }
    assert!(run.traps.counts().iter().any(|row| row.name == "POST /burst" && row.gaps().count() == 2));
}

#[test]
fn frequent_write_is_required_even_in_a_short_run() {
    let run = Run::play(&sweep("requests"), &[], 4, |run, _| {
        run.call("POST /a", false);
    });
    assert!(required_gaps(&run).contains(&"kill at POST /a".to_owned()));
}

#[test]
fn response_that_only_a_retry_gets_is_not_required() {
    let run = Run::play(&sweep("lose-response"), &[], 120, |run, _| {
        if run.call("INSERT INTO t", false).is_some() {
            run.call("INSERT INTO t", true);
        }
    });
    assert!(run.hits.len() > 10);
    assert_eq!(required_gaps(&run), [""; 0]);
}

#[test]
fn write_of_a_starting_node_does_not_become_required_over_many_runs() {
    let run = Run::play(&sweep("requests"), &[], 30, |run, tick| {
        run.call("GET /a", false);
        if tick % 40 == 39 {
            run.with_sender_down(|run| run.call("POST /recover", false));
        }
    });
    let row = run.traps.counts().remove(1);
    let mut all = row.clone();
    for _ in 0..10 {
        all.add(&row);
    }
    assert_eq!(all.gaps().map(|gap| gap.is_required).collect_vec(), [false; 4]);
}

#[test]
fn faults_that_a_crash_may_have_hidden_are_repeated() {
    let run = Run::play(&sweep("lose-request"), &[], 12, |run, tick| {
        run.call("POST /a", false);
        run.call("POST /b", false);
        if tick == 34 {
            assert_eq!(required_gaps(run).len() + run.hits.len(), 2);
            run.traps.on_exit(LINK.from);
            assert!(run.traps.counts().iter().all(|row| row.faults["lose-request"] == 0));
        }
    });
    assert_eq!(required_gaps(&run), [""; 0]);
    assert!(run.hits.len() <= 5, "a crash-only node gets one fault at a time");
}

#[test]
fn link_without_requests_is_listed() {
    let run = Run::play(&sweep("requests"), &[], 5, |run, _| {
        run.traps.on_data(LINK);
        run.traps.on_data(WORKER);
        run.call("GET /a", false);
        run.send(Link::new(WORKER.to, WORKER.from), "NOTIFY jobs", None);
    });
    let rows = run.traps.counts();
    let rows = rows.iter().map(|row| (row.from.as_str(), row.name.as_str(), row.faults.len()));
    itertools::assert_equal(
        rows,
        [("app", "GET /a", 4), ("db", "NOTIFY jobs", 2), ("worker", RequestCounts::PLACEHOLDER, 0)],
    );
}

#[test]
fn error_is_required_only_if_the_write_never_succeeds() {
    let mut rows = Run::play(&sweep("lose-response"), &[], 30, |run, _| {
        run.fail("PUT /lock");
    })
    .traps
    .counts();
    assert!(rows[0].faults["lose-response"] > 0);
    assert_eq!(rows[0].gaps().count(), 0);

    rows[0].occasions.empty_response = 10;
    itertools::assert_equal(rows[0].gaps().map(|gap| (gap.is_required, gap.is_at_empty)), [(true, true)]);

    rows[0].forget_faults();
    assert_eq!(rows[0].gaps().count(), 1);
    rows[0].occasions.empty_response = 0;
    assert!(rows[0].gaps().any(|gap| gap.is_required));
}

#[test]
fn empty_success_gets_its_faults_before_the_errors() {
    let mut hits_at_success = Vec::new();
    let run = Run::play(&sweep("lose-response,kill-at-response"), &[], 30, |run, tick| {
        let succeeds = tick % 10 == 0;
        let fault = if succeeds { run.call("PUT /lock", true) } else { run.fail("PUT /lock") };
        hits_at_success.extend(fault.map(|_| succeeds));
    });
    assert_eq!(hits_at_success[..2], [true, true]);
    assert!(hits_at_success.contains(&false));
    assert_eq!(required_gaps(&run), [""; 0]);
}

#[test]
fn write_of_a_worker_that_only_catches_up_after_the_faults_is_required() {
    // The first fault makes the worker exit before it has run a job, and it isn't back in time.
    let mut is_down = false;
    let mut run = Run::play(&sweep("lose-response"), &[], 30, |run, _| {
        run.call("GET /orders", false);
        if !is_down && run.send(WORKER, "GET /next", Some(false)).is_some() {
            is_down = true;
            run.traps.on_exit(WORKER.from);
        }
    });
    assert_eq!(required_gaps(&run), [""; 0]);

    run.traps.count_backlog_of(&[LINK.from, WORKER.from].into());
    run.send(WORKER, "POST /requeue", Some(false));
    for _ in 0..50 {
        assert_eq!(run.send(WORKER, "POST /receipts", Some(false)), None);
        run.call("POST /final-flush", false);
    }
    assert_eq!(required_gaps(&run), ["lose-response at POST /receipts"]);
}

#[test]
fn lost_request_spares_the_jobs_that_a_restarted_worker_repeats() {
    let mut repeats_left = 0;
    let mut hits_at_repeats = Vec::new();
    Run::play(&sweep("lose-request"), &[], 60, |run, _| {
        let is_repeat = repeats_left > 0;
        repeats_left -= i32::from(is_repeat);
        if run.send(WORKER, "POST /receipts", Some(is_repeat)).is_some() {
            hits_at_repeats.push(is_repeat);
            run.traps.on_exit(WORKER.from);
            repeats_left = 50;
        }
    });
    assert!(hits_at_repeats.len() > 2 && !hits_at_repeats.contains(&true), "{hits_at_repeats:?}");
}

#[test]
fn pause_in_pushes_is_not_taken_for_a_restart_of_the_server() {
    // The faults on a server that exits on errors would be 2.5 s apart.
    let run = Run::play(&sweep("lose-request:app"), &[], 12, |run, tick| {
        run.traps.on_data(WORKER);
        if tick == 30 || tick == 50 {
            run.send(WORKER.reverse(), "NOTIFY jobs", None);
        }
        for number in 0..20 {
            run.call(&format!("POST /{number}"), false);
        }
    });
    assert_eq!(required_gaps(&run), [""; 0]);
}
