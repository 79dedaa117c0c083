//! Describes a proof by cases: whatever the order of some writes, there is a cycle.

use super::Names;
use crate::graph::Node;
use crate::inferred::Source;
use crate::search::{Alternative, Argument, Claim, Objection, Premise};

/// The maximum number of proof steps that an explanation spells out. `MAX_ALTERNATIVES` limits the cases
/// listed within each step.
const MAX_ARGUMENTS: usize = 6;
const MAX_ALTERNATIVES: usize = 4;

/// Formats the proof. The contradiction comes first, followed by the arguments that justify its premises.
pub(super) fn sentence(arguments: &[Argument], names: &mut Names<'_>) -> String {
    let mut parts = Vec::new();
    for (number, argument) in arguments.iter().enumerate().take(MAX_ARGUMENTS) {
        let label = if number == 0 { String::new() } else { format!("({number}) ") };
        let conclusion =
            argument.conclusion.map(|conclusion| format!("{}, because ", claim(conclusion, names)));
        let premise = premise(argument.premise, names);
        names.premise.get_or_insert_with(|| premise.clone());
        let alternatives = alternatives(argument, names);
        parts.push(format!("{label}{}{premise}{alternatives}", conclusion.unwrap_or_default()));
    }
    if arguments.len() > MAX_ARGUMENTS {
        names.is_complete = false;
        parts.push(format!("the proof has {} more such steps", arguments.len() - MAX_ARGUMENTS));
    }
    parts.join("; ")
}

fn premise(premise: Premise, names: &mut Names<'_>) -> String {
    let verb = |extends| if extends { "appended to" } else { "read" };
    match premise {
        Premise::Ambiguous { key, by, extends } => {
            let by = names.of(by);
            format!(
                "{by} {} a version of {} with a value that was written more than once",
                verb(extends),
                names.key(key)
            )
        }
        Premise::Overwritten { key, by, extends, source, other } => {
            let by = names.of(by);
            let version = match source {
                Source::Initial => format!("the initial version of {}", names.key(key)),
                Source::Writer(writer) => {
                    format!("the version of {} that {} wrote", names.key(key), names.of(writer))
                }
            };
            format!("{by} {} {version}, and {} also wrote {}", verb(extends), names.of(other), names.key(key))
        }
        Premise::BothWrote { key, writers } => {
            let [one, other] = writers.map(|writer| names.of(writer));
            format!(
                "{one} and {other} both wrote {}, so one committed before the other began",
                names.key(key)
            )
        }
    }
}

fn alternatives(argument: &Argument, names: &mut Names<'_>) -> String {
    let all = &argument.impossible;
    if all.is_empty() {
        let reason = if argument.conclusion.is_some() { "no other write fits" } else { "no write fits" };
        return format!(", and {reason}");
    }
    let mut parts: Vec<String> =
        all.iter().take(MAX_ALTERNATIVES).map(|one| alternative(one, names)).collect();
    if all.len() > MAX_ALTERNATIVES {
        names.is_complete = false;
        parts.push(format!("the other {} writers are impossible, too", all.len() - MAX_ALTERNATIVES));
    }
    format!(": {}", parts.join("; and "))
}

fn alternative(alternative: &Alternative, names: &mut Names<'_>) -> String {
    // Start a new cycle. Discard the dependencies recorded while formatting earlier claims, which are not
    // part of it.
    names.path.clear();
    let assumed = claim(alternative.claim, names);
    match &alternative.objection {
        Objection::Cycle(steps) => {
            let path = names.path(steps, first_of(alternative.claim));
            // Save the cycle for the report's diagram, unless the claim is `ReadsInitial`, which is not an
            // edge between two transactions.
            if matches!(alternative.claim, Claim::Before(..)) {
                names.close_cycle();
            }
            format!("if {assumed}, there is a cycle, since {path}")
        }
        Objection::Contradiction(number) => format!("if {assumed}, ({number}) is a contradiction"),
    }
}

fn claim(claim: Claim, names: &mut Names<'_>) -> String {
    match claim {
        Claim::Before(step, next) => names.step(step, next),
        Claim::ReadsInitial { key, by } => {
            format!("{} read the initial version of {}", names.of(by), names.key(key))
        }
    }
}

fn first_of(claim: Claim) -> Node {
    match claim {
        Claim::Before(step, _) => step.transaction,
        Claim::ReadsInitial { by, .. } => by,
    }
}
