//! Tests of faults that are triggered by requests, both from schedule steps and from `--nemesis requests`. A
//! scripted application sends the requests.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{
    Access, Fault, Faults, Kind, Link, Nemesis, NodeId, Nodes, RequestCounts, RequestFault, RequestHit,
    RequestTraps, ResponseKind, Role, Roles, Schedule, Seen, Sever, Time, Turn, cluster,
};

pub(super) const LINK: Link = Link { from: NodeId(2), to: NodeId(3) };
pub(super) const WORKER: Link = Link { from: NodeId(4), to: NodeId(3) };
const COMMON: [&str; 4] = ["GET /a", "GET /b", "POST /c", "SELECT * FROM d"];

fn roles() -> Roles {
    let app = Role::new("app", cluster(2), &Kind::GENERIC, true);
    let db = Role::new("db", [LINK.to].into(), &[], false);
    Roles::new(vec![app, db, Role::new("worker", [WORKER.from].into(), &Kind::GENERIC, false)], 0)
}

pub(super) fn sweep(list: &str) -> Faults {
    Faults::parse(list, &roles(), &Kind::GENERIC).expect("the list is valid")
}

fn step(fields: &str) -> Schedule {
    Schedule::parse(&format!("[[step]]\nnodes = 'app'\n{fields}"), &roles()).expect("the step is valid")
}

/// A simulated run, which replaces the real runner and the proxy between the nodes.
pub(super) struct Run {
    nemesis: Nemesis,
    pub(super) traps: RequestTraps,
    now: Time,
    active: Vec<(Fault, u64)>,
    pub(super) hits: Vec<RequestHit>,
}

impl Run {
    /// Simulates a run of `seconds` seconds. Calls `application` every 100 ms with the number of the tick.
    pub(super) fn play(
        faults: &Faults,
        earlier: &[RequestCounts],
        seconds: u64,
        mut application: impl FnMut(&mut Run, u64),
    ) -> Run {
        let limit = Time::seconds(seconds);
        let nemesis = Nemesis::playing(faults.schedule().cloned().unwrap_or_default(), roles(), 1, limit);
        let mut traps = RequestTraps::new(faults, roles(), earlier, 1, limit);
        traps.on_clients_started();
        let mut run = Run { nemesis, traps, now: Time(0), active: Vec::new(), hits: Vec::new() };
        for tick in 0..10 * seconds {
            while let Turn::Heal(healed) = run.nemesis.next_turn(run.now, &Seen::default(), &mut |_| true) {
                let position =
                    run.active.iter().position(|(fault, _)| *fault == healed).expect("it is active");
                run.traps.on_release(run.active.remove(position).1);
            }
            run.traps.arm(run.now, &run.nemesis, Nodes::new());
            application(&mut run, tick);
            run.now = run.now.after(Duration::from_millis(100));
        }
        run
    }

    /// Calls `work` while the sender of `LINK` is restarting.
    pub(super) fn with_sender_down<T>(&mut self, work: impl FnOnce(&mut Run) -> T) {
        self.traps.arm(self.now, &self.nemesis, [LINK.from].into());
        work(self);
    }

    /// Simulates a request and its response. Returns the fault that was injected into them, if any.
    pub(super) fn call(&mut self, name: &str, is_empty: bool) -> Option<RequestFault> {
        self.send(LINK, name, Some(is_empty))
    }

    /// Simulates a message on this link. `is_empty` describes its response, if it has one.
    pub(super) fn send(&mut self, link: Link, name: &str, is_empty: Option<bool>) -> Option<RequestFault> {
        self.exchange(link, name, is_empty.map(ResponseKind::success))
    }

    /// Simulates a write that fails.
    pub(super) fn fail(&mut self, name: &str) -> Option<RequestFault> {
        self.exchange(LINK, name, Some(ResponseKind::WriteError))
    }

    fn exchange(&mut self, link: Link, name: &str, response: Option<ResponseKind>) -> Option<RequestFault> {
        let is_read = name.starts_with("GET") || name.starts_with("SELECT");
        let is_push = name.starts_with("NOTIFY");
        let access = if is_read {
            Access::Read
        } else if is_push {
            Access::Unknown
        } else {
            Access::Write
        };
        self.traps
            .on_request(link, name, access)
            .or_else(|| self.traps.on_response(link, name, response?))?;
        let hit = self.traps.take_hits().remove(0);
        let Some(fault) = self.nemesis.begin_at_request(&hit, self.now, &Seen::default()) else {
            self.traps.on_release(hit.id);
            return None;
        };
        assert_eq!(fault.nodes(), Nodes::from([link.from]));
        self.traps.confirm(&hit);
        if hit.sever == Some(Sever::Cut) {
            self.traps.on_release(hit.id);
        }
        self.active.push((fault, hit.id));
        self.hits.push(hit.clone());
        Some(hit.fault)
    }
}

fn common_requests(run: &mut Run, _tick: u64) {
    for name in COMMON {
        run.call(name, false);
    }
}

#[test]
fn planner_reaches_rare_requests_and_error_handlers() {
    let run = Run::play(&sweep("requests"), &[], 200, |run, tick| {
        if tick == 0 {
            run.call("CREATE TABLE d", false);
        }
        if tick % 37 == 36 {
            run.call("POST /rare", false);
        }
        common_requests(run, tick);
        if matches!(
            run.call("POST /pay", false),
            Some(RequestFault::LoseRequest | RequestFault::LoseResponse)
        ) {
            run.call("POST /refund", false);
        }
    });

    let rows = run.traps.counts();
    assert_eq!(rows.len(), COMMON.len() + 3, "the startup has no row: {rows:?}");
    for row in rows {
        assert_eq!(row.faults.values().filter(|times| **times > 0).count(), 4, "{row:?}");
    }

    let saved = Schedule::parse(&run.nemesis.replay(Time::default()), &roles()).unwrap();
    for (step, hit) in saved.steps.iter().zip_eq(&run.hits) {
        let moment = step.moment.as_ref().unwrap();
        assert!(moment.matches(&hit.name) && !moment.matches("SELECT id FROM d"), "{moment}");
        assert_eq!((step.request_fault(), step.sever), (Some(hit.fault), hit.sever));
        assert_eq!(step.example_fault(&roles()).unwrap().nodes(), cluster(2));
    }
}

#[test]
fn planner_starts_with_the_fault_that_earlier_runs_missed() {
    let mut earlier = Run::play(&sweep("requests"), &[], 60, common_requests).traps.counts();
    earlier[2].faults.remove("kill");
    let first = Run::play(&sweep("requests"), &earlier, 10, common_requests).hits.remove(0);
    assert_eq!((first.fault, first.name.as_str()), (RequestFault::Kill, "POST /c"));
}

#[test]
fn no_restart_follows_the_last_network_faults() {
    for seconds in [40, 50, 60, 70] {
        let hits = Run::play(&sweep("requests"), &[], seconds, common_requests).hits;
        let after_last_kill = hits.iter().rev().position(|hit| hit.fault == RequestFault::Kill);
        assert!(after_last_kill >= Some(COMMON.len()), "{seconds} s: {after_last_kill:?}");
    }
}

#[test]
fn planner_keeps_to_the_requested_fault_and_role() {
    let faults = |list| {
        let hits = Run::play(&sweep(list), &[], 30, common_requests).hits;
        hits.iter().map(|hit| hit.fault.name()).unique().join(",")
    };
    assert_eq!(faults("lose-response:app"), "lose-response");
    assert_eq!(faults("kill-at-response"), "kill");
    assert_eq!(faults("requests:db"), "");
    assert_eq!(faults("all"), "");
}

#[test]
fn names_with_values_do_not_crowd_out_others() {
    let run = Run::play(&sweep("requests"), &[], 60, |run, tick| {
        run.call(&format!("GET /users/u{tick}/posts/p{tick}"), false);
        if tick > 500 {
            run.call("POST /late", false);
        }
    });
    itertools::assert_equal(
        run.traps.counts().into_iter().map(|row| row.name),
        ["GET /users/*/posts/*", "POST /late"],
    );
    assert!(run.traps.overflows().is_empty());
}

#[test]
fn repeated_step_skips_empty_polls() {
    let faults = step("every = '500ms'\nfault = 'lose-response'\non = { response = 'BRPOP *' }").into();
    let run = Run::play(&faults, &[], 10, |run, tick| {
        let is_empty = tick % 20 != 19;
        assert_eq!(run.call("BRPOP jobs", is_empty).is_none(), is_empty, "tick {tick}");
    });
    assert_eq!(run.nemesis.missed_request_steps().count() + run.nemesis.waiting_aims().count(), 0);
}

#[test]
fn step_does_not_wait_for_the_content_of_an_http_write() {
    let faults = step("fault = 'lose-response'\non = { response = 'POST *' }").into();
    Run::play(&faults, &[], 1, |run, tick| assert_eq!(run.call("POST /a", true).is_some(), tick == 0));
}

#[test]
fn step_can_wait_for_an_empty_response() {
    let faults = step("fault = 'lose-response'\non = { response = 'SET *', empty = true }").into();
    Run::play(&faults, &[], 2, |run, tick| {
        assert_eq!(run.call("SET ? NX GET", tick >= 5).is_some(), tick == 5, "tick {tick}");
    });
}

#[test]
fn pattern_with_only_a_url_matches_its_operations() {
    let is_match = |pattern, name| {
        let schedule = step(&format!("fault = 'kill'\non = {{ response = '{pattern}' }}"));
        schedule.steps[0].moment.as_ref().unwrap().matches(name)
    };
    assert!(
        is_match("POST /rpc", "POST /rpc (append)") && is_match("POST /rpc (append)", "POST /rpc (append)")
    );
    assert!(
        !is_match("POST /rpc (list)", "POST /rpc (append)")
            && !is_match("INSERT INTO t", "INSERT INTO t (a)")
    );
}

#[test]
fn step_waits_until_its_sender_is_up() {
    let faults = step("fault = 'lose-response'\non = { response = '*' }").into();
    Run::play(&faults, &[], 5, |run, tick| {
        if tick < 5 {
            run.traps.arm(run.now, &run.nemesis, [LINK.from].into());
        }
        assert_eq!(run.call("GET /a", false).is_some(), tick == 5, "tick {tick}");
    });
}

#[test]
fn step_without_its_request_is_never_injected() {
    let faults = step("fault = 'kill'\non = { response = 'COMMIT' }").into();
    let run = Run::play(&faults, &[], 10, common_requests);
    assert!(run.nemesis.applied().is_empty());
    assert_eq!(run.nemesis.missed_request_steps().count(), 1);
}

#[test]
fn request_steps_are_written_as_they_were_read() {
    for fields in [
        "fault = 'lose-request'\nsever = 'cut'\non = { request = 'SELECT \\* FROM \"d\"', peer = 'db', nth = 2 }",
        "fault = 'delay-request'\nevery = '5s'\nlasting = '2s'\non = { request = '*' }",
        "fault = 'kill'\nat = '1s'\non = { response = 'COMMIT *', empty = true }",
    ] {
        let schedule = step(fields);
        assert_eq!(Schedule::parse(&schedule.to_toml_by_role(&roles()), &roles()), Ok(schedule));
    }
}

#[test]
fn steps_that_cannot_fire_are_rejected() {
    for (fault, nodes, on, expected) in [
        ("lose-response", "app", "request = '*'", "needs `on = { response"),
        ("lose-request", "app", "request = '*', empty = true", "`empty` needs `response`"),
        ("pause", "app", "response = '*'", "only `lose-request`"),
        ("kill", "app.one", "response = '*'", "set `nodes` to a role or a list"),
        ("kill", "app", "response = '*', peer = 'app'", "must be different roles"),
        ("kill", "app", "response = '*', peer = 'bd'", "unknown role `bd`"),
    ] {
        let text = format!("[[step]]\nfault = '{fault}'\nnodes = '{nodes}'\non = {{ {on} }}");
        let error = Schedule::parse(&text, &roles()).unwrap_err();
        assert!(error.problem.contains(expected), "{error}");
    }
}

#[test]
fn step_hits_an_error_only_if_its_request_never_succeeds() {
    let schedule = step("at = '1s'\nfault = 'lose-response'\non.response = 'POST /pay'");
    for has_success in [false, true] {
        let mut has_hit_error = false;
        let run = Run::play(&schedule.clone().into(), &[], 5, |run, _| {
            has_hit_error |= run.fail("POST /pay").is_some();
            if has_success {
                run.call("POST /pay", true);
            }
        });
        assert_eq!(run.hits.len(), 1);
        assert_eq!(has_hit_error, !has_success);
    }
}
