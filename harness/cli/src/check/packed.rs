//! Reads transactions into the compact [`Packed`] form. Most list-append histories can be proven valid in
//! that form, without building a full `History`.

use std::ops::ControlFlow;
use std::time::Instant;

use checker::proof::Excerpt;
use checker::{Budget, Checker as _};
use history::{History, Txn};
use report::exit::CliError;
use transactions::{Check, Packed};

use super::found::{Findings, Loaded, doubt_about_valid, notes_with_unused_flags, read_lines};
use crate::args::CheckArgs;
use crate::source::Source;

/// Returns `Break` with the findings if the packed history can be proven valid, and otherwise `Continue` with
/// the unpacked history.
pub(super) fn prove_or_load(
    check: &Check,
    args: &CheckArgs,
    source: Source,
    budget: &Budget,
) -> Result<ControlFlow<Findings, Loaded<Txn>>, CliError> {
    let path = source.path.clone();
    let mut packed = Packed::default();
    let mut excerpt = Excerpt::<Txn>::small();
    let (lines, reader, remarks) = read_lines::<Txn>(check.name(), args, source, &mut |line| {
        excerpt.push(&line);
        packed.push(line);
    })?;
    let torn = reader.torn();
    let started = Instant::now();
    // The HTML report needs the unpacked history.
    let proven = if args.html.is_some() { None } else { check.prove(&packed, budget) };
    let Some(verdict) = proven else {
        let history = History { torn, ..packed.unpack() };
        return Ok(ControlFlow::Continue(Loaded { path, history, lines, remarks }));
    };
    let took = started.elapsed();
    Ok(ControlFlow::Break(Findings {
        diagnosis: None,
        verdict,
        unproven: doubt_about_valid(&excerpt.finish(), None, &remarks),
        ops: packed.transactions(),
        lines,
        torn: torn.is_some(),
        took,
        lag: None,
        verified: Vec::new(),
        notes: notes_with_unused_flags(args, remarks),
    }))
}
