//! Derives the facts that the `results.json` of an old run doesn't record.

/// True if `reason` says that the checker ran out of time or memory. Old files lack `checker_gave_up`.
pub(super) fn gave_up(reason: Option<&str>) -> bool {
    reason.is_some_and(|reason| reason.starts_with("the checker ran out of "))
}
