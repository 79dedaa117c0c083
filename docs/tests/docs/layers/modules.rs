//! Checks that the modules of `runner` and of the CLI import only from lower layers, which rules out cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::imports::{Graph, Import, graph};
use super::{names_in, rows_below};

/// A crate whose modules have layers.
struct Layered {
    /// The header of its table in `crates.md`.
    header: &'static str,
    source: &'static str,
    root: &'static str,
}

const RUNNER: Layered = Layered {
    header: "| Layer | Module | Used only by | Contents |",
    source: "../harness/runner/src",
    root: "lib.rs",
};
const PROGRAM: Layered = Layered {
    header: "| Layer | Module of the program | Used only by | Contents |",
    source: "../harness/cli/src",
    root: "main.rs",
};

/// A module's row in the table of layers.
struct Row {
    layer: u8,
    /// The only modules that may import this module. Empty if all higher layers may.
    users: Vec<&'static str>,
}

/// The rows of the table, by module name.
fn table(layered: &Layered) -> BTreeMap<&'static str, Row> {
    let mut rows = BTreeMap::new();
    for [layer, modules, users, _contents] in rows_below(layered.header) {
        for name in names_in(modules) {
            let row = Row { layer: layer.parse().unwrap(), users: names_in(users) };
            assert!(rows.insert(name, row).is_none(), "crates.md lists the module {name} twice");
        }
    }
    rows
}

fn graph_of(layered: &Layered) -> Graph {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(layered.source);
    graph(&|file| fs::read_to_string(source.join(if file == "lib.rs" { layered.root } else { file })).ok())
}

/// Returns a message for each import that breaks the layering rules.
fn violations(layered: &Layered, graph: &Graph) -> Vec<String> {
    let table = table(layered);
    let mut violations = Vec::new();
    for Import { file, from, to } in &graph.imports {
        let (Some(own), Some(theirs)) = (table.get(from.as_str()), table.get(to.as_str())) else {
            violations.push(format!("{file} imports {to}, and one of the two has no layer in crates.md"));
            continue;
        };
        if theirs.layer >= own.layer {
            violations.push(format!("{file} (layer {}) imports {to} (layer {})", own.layer, theirs.layer));
        } else if !theirs.users.is_empty() && !theirs.users.contains(&from.as_str()) {
            violations.push(format!("{file} imports {to}, which is only for {}", theirs.users.join(", ")));
        }
    }
    violations
}

#[test]
fn modules_import_lower_layers_only() {
    for layered in [RUNNER, PROGRAM] {
        let graph = graph_of(&layered);
        assert!(!graph.imports.is_empty(), "{} was not understood", layered.source);
        assert_eq!(violations(&layered, &graph), Vec::<String>::new());
    }
}

#[test]
fn table_lists_every_module() {
    for layered in [RUNNER, PROGRAM] {
        let listed: BTreeSet<String> = table(&layered).into_keys().map(str::to_owned).collect();
        assert_eq!(listed, graph_of(&layered).modules);
    }
}

#[test]
fn wrong_imports_are_found() {
    const ROOT: &str = "
        mod clients {} mod cluster; mod error {} mod execution {} mod results {} mod systems;
        pub use error::Error;
        pub use execution::{drive, play::Player as Nemesis};
        pub use system_file::Password;";
    let is_wrong = |changed: &str, code: &str| {
        let read = |file: &str| match file {
            "lib.rs" => Some(ROOT.to_owned()),
            _ if file == changed => Some(code.to_owned()),
            "cluster/mod.rs" => Some("mod start;".to_owned()),
            "cluster/start.rs" | "systems.rs" => Some(String::new()),
            _ => None,
        };
        !violations(&RUNNER, &graph(&read)).is_empty()
    };

    for code in [
        "use crate::results::Record;",
        "use super::super::results;",
        "use crate::{error::Error, execution::{self, drive}};",
        "use crate::drive::Drive;",
        "use crate::{Error, Nemesis};",
        "use crate::*;",
        "use crate as root;",
        "mod inner { use super::super::super::results; }",
        "fn quote<'a>() -> char { '\"'; crate::results::quote::<u8>() }",
        "#[cfg(test)] use std::{fs, io}; use crate::results;",
    ] {
        assert!(is_wrong("cluster/start.rs", code), "{code}");
    }
    for code in [
        "use crate::{Error, Password, error};",
        "use super::results;",
        "mod inner { use super::super::results; }",
        "/// [`crate::results`]\nconst TEXTS: [&str; 2] = [\"\\\" crate::results\", r#\"\" crate::results\"#];",
        "#[cfg(test)] mod tests { use crate::results; }",
    ] {
        assert!(!is_wrong("cluster/start.rs", code), "{code}");
    }
    assert!(is_wrong("systems.rs", "use crate::clients;"), "only the registry names clients");
    assert!(!is_wrong("systems.rs", "use crate::results;"));
}
