//! Checks a recorded history from a program: `cargo run -p checker --example check_history`.
//!
//! The history is text in the format that `harness check` reads, one line when an op begins and one when it
//! ends.
#![expect(clippy::print_stdout, reason = "an example shows its result")]

use checker::register::{self, Op};
use checker::{Budget, Checker as _, Verdict};
use history::{ReadError, Reader};

/// Client 1 writes 7 and is told that it happened. Then client 2 reads and finds no value.
const LOST_WRITE: &str = r#"
{"process":1,"type":"invoke","f":"write","value":7}
{"process":1,"type":"ok","f":"write","value":7}
{"process":2,"type":"invoke","f":"read","value":null}
{"process":2,"type":"ok","f":"read","value":null}
"#;

fn main() -> Result<(), ReadError> {
    let history = Reader::<_, Op>::new(LOST_WRITE.as_bytes()).read_all()?;
    match register::register().check(&history, &Budget::default()) {
        Verdict::Valid { .. } => println!("valid: some order of the ops explains all results"),
        Verdict::Invalid { witness } => println!("invalid: {}", witness.sentence),
        Verdict::Unknown { why } => println!("unknown: {why:?}"),
    }
    Ok(())
}
