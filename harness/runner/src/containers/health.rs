//! Docker's rules for when a health check runs, and when a container is unhealthy.
//!
//! The first check runs one interval after the container starts. Services rely on that delay. For example, a
//! database image first runs a temporary server, which already passes the usual checks. Each later check runs
//! one interval after the previous check has ended. The start period has its own interval, and its failures
//! don't count. It ends early when a check passes.
//!
//! This module has no clock and does no I/O. The caller passes the time, and runs the checks.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::yaml::text;

const DEFAULTS: HealthTiming = HealthTiming {
    interval: Duration::from_secs(30),
    timeout: Duration::from_secs(30),
    retries: 3,
    start_period: Duration::ZERO,
    start_interval: Duration::from_secs(5),
};

/// The interval between health checks after `Health::check_early`.
const EARLY_INTERVAL: Duration = Duration::from_millis(200);

/// The timing of a health check. As in Docker, zero means that a field is not set.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct HealthTiming {
    interval: Duration,
    timeout: Duration,
    retries: u32,
    start_period: Duration,
    start_interval: Duration,
}

impl HealthTiming {
    /// Reads the `healthcheck` section of a service, which Compose has already validated.
    pub(super) fn from_section(section: &Value) -> HealthTiming {
        let duration = |key: &str| section[key].as_str().and_then(parse_duration).unwrap_or_default();
        HealthTiming {
            interval: duration("interval"),
            timeout: duration("timeout"),
            retries: text(&section["retries"]).and_then(|count| count.parse().ok()).unwrap_or(0),
            start_period: duration("start_period"),
            start_interval: duration("start_interval"),
        }
    }

    /// Reads the `Healthcheck` object of an image.
    pub(super) fn from_image(check: &Value) -> HealthTiming {
        let duration = |key: &str| Duration::from_nanos(check[key].as_u64().unwrap_or(0));
        HealthTiming {
            interval: duration("Interval"),
            timeout: duration("Timeout"),
            retries: check["Retries"].as_u64().and_then(|count| count.try_into().ok()).unwrap_or(0),
            start_period: duration("StartPeriod"),
            start_interval: duration("StartInterval"),
        }
    }

    /// Takes each field that is not set from `fallback`.
    pub(crate) fn or(self, fallback: HealthTiming) -> HealthTiming {
        let choose = |own: Duration, other: Duration| if own.is_zero() { other } else { own };
        HealthTiming {
            interval: choose(self.interval, fallback.interval),
            timeout: choose(self.timeout, fallback.timeout),
            retries: if self.retries == 0 { fallback.retries } else { self.retries },
            start_period: choose(self.start_period, fallback.start_period),
            start_interval: choose(self.start_interval, fallback.start_interval),
        }
    }
}

/// Parses a duration in Go's syntax, such as `1m30s` or `1.5s`.
fn parse_duration(written: &str) -> Option<Duration> {
    let duration = nemesis::parse_duration(written).ok()?;
    // Cap the duration, so that adding a huge value to an `Instant` can't overflow.
    Some(duration.min(Duration::from_secs(u32::MAX.into())))
}

/// The health of a container since its latest start.
#[derive(Debug)]
pub(crate) struct Health {
    timing: HealthTiming,
    started: Instant,
    next_check: Instant,
    /// The start time of the check in progress. `None` if no check is running, or if it was cancelled.
    check_began: Option<Instant>,
    last_result: Option<Result<(), String>>,
    has_ever_passed: bool,
    checks_early: bool,
    consecutive_failures: u32,
}

impl Health {
    pub(crate) fn new(timing: HealthTiming, started: Instant) -> Health {
        let mut health = Health {
            timing: timing.or(DEFAULTS),
            started,
            next_check: started,
            check_began: None,
            last_result: None,
            has_ever_passed: false,
            checks_early: false,
            consecutive_failures: 0,
        };
        health.next_check = started + health.interval(started);
        health
    }

    pub(crate) fn next_check(&self) -> Instant {
        self.next_check
    }

    /// Records that a check begins, and returns its timeout.
    pub(crate) fn begin_check(&mut self, now: Instant) -> Duration {
        self.check_began = Some(now);
        self.timing.timeout
    }

    /// Records the result of a check. A failure carries the output to quote.
    pub(crate) fn end_check(&mut self, result: Result<(), String>, now: Instant) {
        let Some(began) = self.check_began.take() else { return };
        if result.is_ok() {
            self.has_ever_passed = true;
            self.consecutive_failures = 0;
        } else if !self.is_in_start_period(began) {
            self.consecutive_failures += 1;
        }
        self.last_result = Some(result);
        self.next_check = now + self.interval(now);
    }

    /// Ignores the result of the running check, because a fault has disturbed it. The check remains due.
    pub(crate) fn cancel_check(&mut self) {
        self.check_began = None;
    }

    /// Discards the last result, and schedules a new check immediately. Does nothing before the first pass,
    /// because services rely on the initial delay.
    pub(crate) fn refresh(&mut self, now: Instant) {
        if self.has_ever_passed {
            self.cancel_check();
            self.last_result = None;
            self.next_check = now;
        }
    }

    /// Runs frequent extra checks until the next scheduled one, and ignores their failures. Only the first
    /// call has an effect, so that the container can still become unhealthy.
    pub(crate) fn check_early(&mut self, now: Instant) {
        if self.checks_early {
            return;
        }
        self.checks_early = true;
        self.timing.start_period = self.timing.start_period.max(self.next_check.duration_since(self.started));
        self.timing.start_interval = EARLY_INTERVAL;
        self.next_check = now;
    }

    pub(crate) fn is_passing(&self) -> bool {
        matches!(self.last_result, Some(Ok(())))
    }

    pub(crate) fn is_unhealthy(&self) -> bool {
        self.consecutive_failures >= self.timing.retries
    }

    pub(crate) fn last_failure(&self) -> Option<&str> {
        self.last_result.as_ref()?.as_ref().err().map(String::as_str)
    }

    /// Returns how long it is reasonable to wait for a check to pass: the intervals until the container would
    /// be declared unhealthy, plus the timeout of any check in progress.
    pub(crate) fn max_wait(&self) -> Duration {
        let HealthTiming { interval, timeout, retries, start_period, start_interval } = self.timing;
        let mut wait = interval.saturating_mul(retries);
        if !self.has_ever_passed && !start_period.is_zero() {
            wait = wait.saturating_add(start_period + start_interval);
        }
        if self.check_began.is_some() {
            wait = wait.saturating_add(timeout);
        }
        wait
    }

    fn is_in_start_period(&self, time: Instant) -> bool {
        !self.has_ever_passed && time < self.started + self.timing.start_period
    }

    fn interval(&self, now: Instant) -> Duration {
        if self.is_in_start_period(now) { self.timing.start_interval } else { self.timing.interval }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn start(section: &Value) -> Health {
        Health::new(HealthTiming::from_section(section), Instant::now())
    }

    /// Runs the next check for one second. Returns when it began, and whether the container is now unhealthy.
    fn check(health: &mut Health, passes: bool) -> (u64, bool) {
        let began = health.next_check();
        health.begin_check(began);
        let result = if passes { Ok(()) } else { Err("down".to_owned()) };
        health.end_check(result, began + Duration::from_secs(1));
        (began.duration_since(health.started).as_secs(), health.is_unhealthy())
    }

    #[test]
    fn each_field_comes_from_the_service_then_the_image_then_the_defaults() {
        let service = json!({ "interval": "1m1.5s", "timeout": "0s", "start_period": "250ms" });
        let image = json!({ "Interval": 1, "Timeout": 2_000_000_000, "Retries": 7 });
        let merged = HealthTiming::from_section(&service).or(HealthTiming::from_image(&image));
        let expected = HealthTiming {
            interval: Duration::from_millis(61_500),
            timeout: Duration::from_secs(2),
            retries: 7,
            start_period: Duration::from_millis(250),
            start_interval: Duration::from_secs(5),
        };
        assert_eq!(Health::new(merged, Instant::now()).timing, expected);
    }

    #[test]
    fn only_consecutive_failures_make_a_container_unhealthy() {
        let mut health = start(&json!({ "retries": 2 }));
        let checks = [false, true, false, false].map(|passes| check(&mut health, passes));
        assert_eq!(checks, [(30, false), (61, false), (92, false), (123, true)]);
        assert_eq!(health.last_failure(), Some("down"));
    }

    #[test]
    fn start_period_ignores_failures_until_it_ends_or_a_check_passes() {
        let section = json!({ "retries": 1, "start_period": "12s" });
        let mut health = start(&section);
        assert_eq!(health.max_wait().as_secs(), 47);
        let checks = [false; 3].map(|passes| check(&mut health, passes));
        assert_eq!(checks, [(5, false), (11, false), (42, true)]);

        let mut health = start(&json!({ "retries": 1, "start_period": "1h" }));
        let checks = [true, false].map(|passes| check(&mut health, passes));
        assert_eq!(checks, [(5, false), (36, true)]);
    }

    #[test]
    fn early_failures_count_only_once_the_scheduled_check_is_due() {
        let mut health = start(&json!({ "retries": 1, "interval": "2s" }));
        let started = health.started;
        let checks = [false; 3].map(|passes| {
            health.check_early(started);
            check(&mut health, passes)
        });
        assert_eq!(checks, [(0, false), (1, false), (4, true)]);
    }

    #[test]
    fn cancelled_check_is_ignored_and_repeated() {
        let mut health = start(&json!({ "retries": 1 }));
        let due = health.next_check();
        let timeout = health.begin_check(due);
        health.cancel_check();
        health.end_check(Err("frozen".to_owned()), due + timeout);
        assert!(!health.is_unhealthy());
        assert_eq!(health.next_check(), due);
    }

    #[test]
    fn refresh_discards_a_pass_but_never_advances_the_first_check() {
        let mut health = start(&Value::Null);
        let started = health.started;
        health.refresh(started);
        assert_eq!(check(&mut health, true), (30, false));
        health.refresh(started + Duration::from_secs(40));
        assert!(!health.is_passing());
        assert_eq!(check(&mut health, true), (40, false));
    }
}
