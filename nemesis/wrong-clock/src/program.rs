//! Inspects an executable to determine how it reads the time.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

/// True for Go programs and static binaries, whose clocks a preloaded library can't change.
pub fn bypasses_libc(program: &Path) -> io::Result<bool> {
    /// The marker that precedes Go's build information.
    const GO: &[u8] = b"\xff Go buildinf:";
    /// Part of the dynamic loader's path, which appears near the start of a dynamically linked executable.
    const LOADER: &[u8] = b"/ld-";
    let mut begin = Vec::new();
    fs::File::open(program)?.take(4096).read_to_end(&mut begin)?;
    if !begin.starts_with(b"\x7fELF") {
        return Ok(false); // A script: its interpreter is unknown.
    }
    let has = |bytes: &[u8], part: &[u8]| {
        bytes.windows(part.len()).any(|window| window[0] == part[0] && window == part)
    };
    Ok(!has(&begin, LOADER) || has(&fs::read(program)?, GO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_and_static_programs_bypass_libc() {
        let directory = tempfile::tempdir().unwrap();
        let bypasses = |content: &[u8]| {
            let program = directory.path().join("program");
            fs::write(&program, content).unwrap();
            bypasses_libc(&program).unwrap()
        };
        assert!(!bypasses(b"#!/bin/sh"));
        assert!(!bypasses(b"\x7fELF /lib64/ld-linux-x86-64.so.2 main"));
        assert!(bypasses(b"\x7fELF main"));
        assert!(bypasses(b"\x7fELF /lib64/ld-linux-x86-64.so.2 \xff Go buildinf:"));
    }
}
