//! Draws the cases of a search.
//!
//! Each case has a few kinds of fault instead of all, since some bugs need the same fault five times in a row, and other
//! faults hide them (Groce et al., "Swarm Testing", 2012). Load, latency and the system's own settings vary as well: on
//! loopback hardly any message is in flight, and only a high rate reaches a snapshot, while a low one keeps a lost write
//! from being overwritten.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::Rule;
use frontend::exit::Refusal;
use frontend::flags::{count, quote};
use frontend::series::Definition;
use itertools::Itertools as _;
use nemesis::{Kind, Roles};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use runner::system::System;
use runner::{Keep, Plan, Variation};
use workload::registry;

use crate::run::case::{given_flags, parse};
use crate::run::series::{checksum_of_files, requested_faults};
use crate::run::settings::{Settings, of_flags};

/// The flags that a search does not pass on to its runs.
const OWN_FLAGS: [&str; 11] = [
    "for",
    "threads",
    "ignore",
    "no-shrink",
    "reduce-for",
    "seed",
    "seeds",
    "part",
    "fail-fast",
    "out",
    "json",
];
/// How often a case is drawn again if the system refuses its combination.
const MAX_DRAWS: usize = 50;

/// What the cases of a search are drawn from.
pub(super) struct Mix {
    /// The user's flags, except `--nemesis` and `--chain`.
    fixed: Vec<String>,
    /// The run that these flags alone would make.
    plan: Plan,
    settings: Settings,
    system: Arc<dyn System>,
    /// Entries of `--nemesis`.
    faults: Vec<String>,
    /// The value of `--nemesis`, if it was given.
    named_faults: Option<String>,
    /// The flag `--chain`, if it was given.
    chain: Option<String>,
    workloads: Vec<&'static str>,
}

impl Mix {
    /// The mix for this command line of `harness search`. Refuses flags that no run would accept.
    pub(super) fn new(argv: &[String]) -> Result<Mix, Refusal> {
        let mut fixed = given_flags(argv, &OWN_FLAGS)?;
        let chain = fixed.extract_if(.., |flag| name_of(flag) == "chain").last();
        let (plan, settings) = planned(&fixed)?;
        let system = plan.check_with(&settings.overrides).map_err(Refusal::wrong)?;
        let named = fixed.iter().find_map(|flag| flag.strip_prefix("--nemesis=")).map(str::to_owned);
        fixed.retain(|flag| !flag.starts_with("--nemesis="));

        let mut mix = Mix {
            fixed,
            plan,
            settings,
            system,
            faults: Vec::new(),
            named_faults: named,
            chain,
            workloads: Vec::new(),
        };
        mix.faults = match mix.named_faults.as_deref().map(str::trim) {
            Some("none") => Vec::new(),
            Some("all") => mix.possible_faults(),
            Some(list) => list.split(',').map(|entry| entry.trim().to_owned()).collect(),
            None if mix.has_running_nodes() || mix.is_fixed("schedule") => Vec::new(),
            None => mix.possible_faults(),
        };
        mix.workloads = mix.possible_workloads();
        mix.check_variations()?;
        Ok(mix)
    }

    /// The faults that the system allows, and that this machine can cause.
    fn possible_faults(&self) -> Vec<String> {
        let fair = self.system.allowed_faults().into_iter().filter(|kind| kind.is_fair());
        let own = self.settings.layout.roles().own_faults().map(str::to_owned);
        let all = fair.map(|kind| kind.to_string()).chain(own);
        all.filter(|name| self.accepts(&format!("--nemesis={name}"))).collect()
    }

    /// The other workloads that the system serves. A client program may know only its usual one.
    fn possible_workloads(&self) -> Vec<&'static str> {
        let is_settled = self.is_fixed("workload") || self.system.protocol().starts_programs();
        let usual = self.settings.workload.entry().name();
        if is_settled || usual == workload::application::NAME {
            return Vec::new();
        }
        let others = registry::entries().iter().map(registry::Entry::name).filter(|name| *name != usual);
        others.filter(|name| self.accepts(&format!("--workload={name}"))).collect()
    }

    /// Refuses a value of the system file that no case could have, since it would never be tested.
    fn check_variations(&self) -> Result<(), Refusal> {
        for variation in self.system.variations().iter().filter(|variation| self.may_vary(variation)) {
            for (name, values) in variation.settings().filter(|(name, _)| !name.contains(':')) {
                for value in values {
                    let alone = [format!("--system={}", self.plan.system), flag(name, value)];
                    let only_of_system = [&alone[..], &self.fixed_with("bin")].concat();
                    planned(&only_of_system).map_err(|error| {
                        Refusal::wrong(format_args!("{}: `vary`: {}", self.plan.system, error.why()))
                    })?;
                }
            }
        }
        Ok(())
    }

    fn accepts(&self, flag: &str) -> bool {
        planned(&[&self.fixed[..], &[flag.to_owned()]].concat()).is_ok()
    }

    fn fixed_with(&self, name: &str) -> Vec<String> {
        self.fixed.iter().filter(|flag| name_of(flag) == name).cloned().collect()
    }

    fn is_fixed(&self, name: &str) -> bool {
        !self.fixed_with(name).is_empty()
    }

    /// Whether the user has left all settings of a variation open, for all nodes.
    fn may_vary(&self, variation: &Variation) -> bool {
        let without_owner = |name: &str| name.rsplit(':').next().unwrap_or(name).to_owned();
        let is_set = |name| self.plan.settings.keys().any(|set| without_owner(set) == without_owner(name));
        variation.settings().all(|(name, _)| {
            if Variation::FLAGS.contains(&name) { !self.is_fixed(name) } else { !is_set(name) }
        })
    }

    pub(super) fn has_running_nodes(&self) -> bool {
        self.settings.layout.has_running_nodes()
    }

    /// The kinds of fault that the user has asked for by their names.
    pub(super) fn listed_faults(&self) -> BTreeSet<String> {
        let is_listed = self.named_faults.as_deref().is_some_and(|named| named.trim() != "all");
        if is_listed { requested_faults(&self.settings, &self.plan) } else { BTreeSet::new() }
    }

    pub(super) fn keeps_all_runs(&self) -> bool {
        self.plan.keep == Keep::Always
    }

    /// The flags of the run with this seed.
    pub(super) fn case(&self, seed: u64) -> Result<Vec<String>, Refusal> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        // The run draws its faults from the first stream.
        rng.set_stream(u64::MAX);
        let mut draws = 0;
        loop {
            let mut flags = self.draw(&mut rng);
            flags.extend([format!("--seed={seed}"), "--fail-fast".to_owned()]);
            draws += 1;
            match planned(&flags) {
                Ok(_) => return Ok(flags),
                Err(error) if draws == MAX_DRAWS => return Err(error),
                Err(_) => {}
            }
        }
    }

    fn draw(&self, rng: &mut impl Rng) -> Vec<String> {
        // Most cases are far from the defaults, where rare paths are common.
        let varied_percent = pick(rng, &[20, 80, 80, 80]);
        let mut drawn = Vec::new();
        for variation in self.system.variations().iter().filter(|variation| self.may_vary(variation)) {
            if rng.random_ratio(varied_percent, 100) {
                drawn.extend(
                    variation.settings().filter_map(|(name, values)| Some(flag(name, values.choose(rng)?))),
                );
            }
        }
        let mut open = self.draw_faults(rng);
        open.extend(self.draw_workload(rng));
        if !self.has_running_nodes() {
            open.extend(self.draw_load(rng));
            open.extend(self.draw_nodes(rng));
        }
        open.push("--keep=never".to_owned());

        // The user's flags and the system's variations come first.
        let mut flags = [self.fixed.clone(), drawn].concat();
        open.retain(|new| !flags.iter().any(|flag| name_of(flag) == name_of(new)));
        flags.append(&mut open);
        flags
    }

    fn draw_faults(&self, rng: &mut impl Rng) -> Vec<String> {
        // Faults that change the leader find the most.
        let weight = |entry: &String| match entry.split(':').next().unwrap_or_default().parse() {
            Ok(Kind::Partition | Kind::Kill) => 6.0,
            Ok(Kind::Power) => 4.0,
            Ok(Kind::Pause | Kind::Membership) | Err(_) => 2.0,
            Ok(_) => 1.0,
        };
        // Anomalies of transactions need no fault, but more undisturbed time than a chain leaves.
        let is_calm =
            self.system.protocol().isolates() && self.named_faults.is_none() && rng.random_ratio(1, 3);
        let kinds = if is_calm { 0 } else { pick(rng, &[1, 2, 2, 3, 3, 4]) };
        let chosen = self.faults.sample_weighted(rng, kinds, weight).expect("the weights are positive");
        let has_roles = self.settings.layout.roles().as_slice().len() > 1;
        let mut entries = Vec::new();
        for entry in chosen.collect_vec() {
            let is_for_all_roles = has_roles && entry.parse::<Kind>().is_ok() && rng.random_ratio(1, 3);
            entries.push(if is_for_all_roles { format!("{entry}:{}", Roles::ALL) } else { entry.clone() });
        }

        if entries.is_empty() {
            let has_length = self.is_fixed("schedule");
            return if has_length { Vec::new() } else { vec!["--time-limit=20".to_owned()] };
        }
        let mut flags = vec![format!("--nemesis={}", entries.join(","))];
        // Few small records cross the end of a page, so pages that stay whole hardly ever tear one.
        if entries.iter().any(|entry| entry.split(':').next() == Some("power")) {
            flags.push(format!("--sector={}", pick(rng, &[512, 512, 4096])));
        }
        if !self.is_fixed("interval") {
            flags
                .push(self.chain.clone().unwrap_or_else(|| format!("--chain={}", pick(rng, &[4, 8, 8, 16]))));
        }
        flags
    }

    /// The usual workload needs no flags.
    fn draw_workload(&self, rng: &mut impl Rng) -> Vec<String> {
        // In these, no later write hides a lost one.
        let weight = |name: &&str| if ["set", "list-append"].contains(name) { 4 } else { 1 };
        let other = self.workloads.choose_weighted(rng, weight).ok();
        match other.filter(|_| rng.random_ratio(3, 4)).copied() {
            None => Vec::new(),
            // Without fencing, a slow client outlasts its lock in every system.
            Some("lock") => vec![flag("workload", "lock"), "--fencing".to_owned()],
            Some(name) => vec![flag("workload", name)],
        }
    }

    /// With two more nodes, two faults leave a majority. Fewer than three nodes may not be a cluster at all.
    fn draw_nodes(&self, rng: &mut impl Rng) -> Option<String> {
        let variations = self.system.variations();
        let is_varied = variations.iter().flat_map(Variation::settings).any(|(name, _)| name == "nodes");
        let is_larger = self.plan.nodes >= 3 && !is_varied && rng.random_ratio(1, 4);
        is_larger.then(|| format!("--nodes={}", self.plan.nodes + 2))
    }

    fn draw_load(&self, rng: &mut impl Rng) -> Vec<String> {
        let defaults = self.settings.layout.defaults();
        let mut flags = Vec::new();

        // A system that names a rate may not take much more.
        let usual_rate = self.plan.rate;
        let rate = if defaults.contains_key("rate") {
            pick(rng, &[usual_rate, 3.0 * usual_rate])
        } else if self.settings.overrides.is_virtual {
            // Each op costs many traced calls.
            pick(rng, &[50.0, 50.0, 100.0, 200.0])
        } else if self.system.protocol().isolates() {
            // Anomalies need transactions that overlap.
            pick(rng, &[300.0, 0.0, 0.0])
        } else {
            // Ops use most of the CPU time, so lower rates allow more concurrent runs.
            pick(rng, &[100.0, 100.0, 100.0, 100.0, 200.0, 200.0, 200.0, 400.0, 1000.0, 0.0])
        };
        flags.push(format!("--rate={rate}"));

        // With many clients, several are cut off together with a leader. Programs and transactions cost too much for that.
        let is_costly = self.system.protocol().starts_programs() || self.system.usual_clients().is_some();
        if is_costly || defaults.contains_key("concurrency") {
            flags.extend(
                rng.random_ratio(1, 2).then(|| format!("--concurrency={}", 2 * self.plan.concurrency())),
            );
        } else {
            flags.push(format!("--concurrency={}", pick(rng, &["2n", "4n", "10n"])));
        }
        if self.settings.layout.roles().nodes().len() > 1 && !defaults.contains_key("link-delay") {
            flags.push(format!("--link-delay={}", pick(rng, &[0, 0, 5, 15])));
        }
        flags
    }

    /// What the parts of this search must have in common.
    pub(super) fn definition(
        &self,
        seeds: Range<u64>,
        budget: Duration,
        ignored: &[String],
        rule: Rule,
    ) -> Definition {
        // Paths may differ between machines, so files count by their content.
        let flags = self.fixed.iter().filter(|flag| !["system", "bin", "schedule"].contains(&name_of(flag)));
        let ignored = ignored.iter().map(|text| format!("--ignore={text}"));
        let flags: String = flags
            .chain(&self.chain)
            .cloned()
            .chain(ignored)
            .map(|flag| format!(" {}", quote(&flag)))
            .join("");
        let faults = if self.faults.is_empty() { "none".to_owned() } else { self.faults.join(",") };
        let (system, seconds) = (quote(self.system.name()), budget.as_secs_f64());
        let command = format!("search --system {system} --nemesis {}{flags} --for {seconds}", quote(&faults));
        Definition::new(command, checksum_of_files(&self.plan, &self.settings.overrides), seeds, rule)
    }
}

impl fmt::Display for Mix {
    /// Such as `raft, 12 workloads and the faults kill, pause`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, ", self.system.name())?;
        match self.workloads.len() {
            0 => write!(f, "the workload {}", self.settings.workload)?,
            others => write!(f, "{}", count(others as u64 + 1, "workload"))?,
        }
        match &self.faults[..] {
            [] if self.is_fixed("schedule") => f.write_str(" and the schedule"),
            [] => f.write_str(" and no faults"),
            faults => write!(f, " and the faults {}", faults.join(", ")),
        }
    }
}

/// The plan of a run with these flags, unless it would be refused.
pub(super) fn planned(flags: &[String]) -> Result<(Plan, Settings), Refusal> {
    let (args, argv) = parse(flags)?;
    of_flags(args, argv)
}

/// The flag that gives a setting this value.
fn flag(name: &str, value: &str) -> String {
    if Variation::FLAGS.contains(&name) {
        format!("--{name}={value}")
    } else {
        format!("--set={name}={value}")
    }
}

/// The name in `--name=value`.
fn name_of(flag: &str) -> &str {
    let flag = flag.trim_start_matches('-');
    flag.split_once('=').map_or(flag, |(name, _)| name)
}

fn pick<T: Copy>(rng: &mut impl Rng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values that a flag has in some cases of a search.
    fn drawn(flags: &str) -> impl Fn(&str) -> BTreeSet<String> + use<> {
        let argv = format!("harness search {flags}").split_whitespace().map(str::to_owned).collect_vec();
        let mix = Mix::new(&argv).unwrap();
        let cases = (0..40).map(|seed| mix.case(seed).unwrap()).collect_vec();
        assert_eq!(cases[7], mix.case(7).unwrap(), "a seed decides its case");
        move |prefix| {
            cases.iter().flatten().filter_map(|flag| flag.strip_prefix(prefix)).map(str::to_owned).collect()
        }
    }

    #[test]
    fn cases_vary_what_no_flag_fixes() {
        let values = drawn("--for 1m --chain 3");
        assert_eq!(values("--chain="), ["3".to_owned()].into());
        assert_eq!(values("--nodes="), ["5".to_owned()].into());
        for prefix in ["--workload=", "--nemesis=", "--rate=", "--link-delay=", "--set=snapshot-count="] {
            assert!(values(prefix).len() > 1, "{prefix}");
        }
        assert_eq!(values("--for").len(), 0);
    }

    #[test]
    fn drawn_locks_are_fenced() {
        let mix = Mix::new(&["harness".to_owned(), "search".to_owned()]).unwrap();
        let workloads =
            (0..100).map(|seed| mix.draw_workload(&mut ChaCha8Rng::seed_from_u64(seed)).join(" "));
        let locks: BTreeSet<String> = workloads.filter(|flags| flags.contains("lock")).collect();
        assert_eq!(locks, ["--workload=lock --fencing".to_owned()].into());
    }

    #[test]
    fn flags_fix_what_they_name() {
        let values =
            drawn("-w set --clients 7 --nodes 3 --nemesis kill,pause --set n1:snapshot-count=9 --strict");
        for (prefix, only) in
            [("--workload=", "set"), ("--concurrency=", "7"), ("--nodes=", "3"), ("--strict", "")]
        {
            assert_eq!(values(prefix), [only.to_owned()].into(), "{prefix}");
        }
        assert_eq!(values("--set=snapshot-").len(), 0);
        let lists = values("--nemesis=");
        let kinds: BTreeSet<&str> = lists.iter().flat_map(|list| list.split(',')).collect();
        assert_eq!(kinds, ["kill", "pause"].into());
        assert!(lists.contains("kill"), "a case takes only some of the named faults");
    }
}
