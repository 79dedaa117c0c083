//! Builds the import graph of a crate's top-level modules.
//!
//! Any path that begins with `crate`, `super` or `self` counts as an import, even outside a `use`. A name
//! that `lib.rs` re-exports is attributed to the module that defines it. Comments, strings and `#[cfg(test)]`
//! items are ignored, and so are method calls, which only the compiler can resolve.

use std::collections::{BTreeMap, BTreeSet};

/// A path from the root of the crate, without `crate`.
type ItemPath = Vec<String>;

/// A reference from `file`, in the top-level module `from`, to an item in a different top-level module.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Import {
    pub(super) file: String,
    pub(super) from: String,
    /// The imported module, or `*` if the file imports the whole crate root, as in `use crate::*`.
    pub(super) to: String,
}

/// The top-level modules of a crate, and the imports between them.
pub(super) struct Graph {
    pub(super) modules: BTreeSet<String>,
    pub(super) imports: BTreeSet<Import>,
}

/// Builds the import graph of a crate. `read` takes a path relative to `src`, and returns the file's contents
/// if it exists.
pub(super) fn graph(read: &dyn Fn(&str) -> Option<String>) -> Graph {
    let mut scanner =
        Scanner { read, modules: BTreeSet::new(), reexports: BTreeMap::new(), paths: Vec::new() };
    scanner.scan_file(&[]);

    let mut imports = BTreeSet::new();
    for (file, from, path) in scanner.paths {
        let first = path.first().map_or("*", String::as_str);
        let to = scanner.reexports.get(first).map_or(first, String::as_str);
        // Skip names that aren't modules of this crate, such as items that the root re-exports from another
        // crate.
        if to != from && (to == "*" || scanner.modules.contains(to)) {
            imports.insert(Import { file, from, to: to.to_owned() });
        }
    }
    Graph { modules: scanner.modules, imports }
}

struct Scanner<'a> {
    read: &'a dyn Fn(&str) -> Option<String>,
    modules: BTreeSet<String>,
    /// Maps each name that the crate root imports to the first segment of its path. For example,
    /// `use error::Error` maps `Error` to `error`.
    reexports: BTreeMap<String, String>,
    /// All paths found so far, as (file, the file's top-level module, path).
    paths: Vec<(String, String, ItemPath)>,
}

impl Scanner<'_> {
    fn scan_file(&mut self, module: &[String]) {
        let stem = if module.is_empty() { "lib".to_owned() } else { module.join("/") };
        let mut candidates = [format!("{stem}.rs"), format!("{stem}/mod.rs")].into_iter();
        let found = candidates.find_map(|file| Some(((self.read)(&file)?, file)));
        let (text, file) = found.unwrap_or_else(|| panic!("the module {stem} has no file"));
        self.scan(&tokens(&text), &file, module);
    }

    /// Scans the body of a module, and the modules that it declares.
    fn scan(&mut self, mut rest: &[&str], file: &str, module: &[String]) {
        loop {
            rest = match rest {
                [] => return,
                ["#", "[", "cfg", "(", "test", ")", "]", item @ ..] => &item[item_length(item)..],
                ["mod", name, body @ ..] => {
                    let inner = [module, &[(*name).to_owned()]].concat();
                    self.modules.insert(inner[0].clone());
                    let length = item_length(body);
                    if body[0] == ";" {
                        self.scan_file(&inner);
                    } else {
                        self.scan(&body[..length], file, &inner);
                    }
                    &body[length..]
                }
                ["use", tree @ ..] if module.is_empty() => {
                    let (leaves, after) = leaves(tree, &[]);
                    for (path, name) in leaves {
                        self.reexports.insert(name, path.into_iter().next().unwrap_or_default());
                    }
                    after
                }
                ["crate" | "super" | "self", "::", ..] | ["crate" | "super", "as", ..]
                    if !module.is_empty() =>
                {
                    let (leaves, after) = leaves(rest, module);
                    let paths =
                        leaves.into_iter().map(|(path, _)| (file.to_owned(), module[0].clone(), path));
                    self.paths.extend(paths);
                    after
                }
                [_, after @ ..] => after,
            };
        }
    }
}

/// Parses a path or a use tree, such as `super::{a, b::c as d}`, relative to the module `base`. Returns each
/// full path with its imported name, and the remaining tokens.
fn leaves<'a, 'b>(mut rest: &'a [&'b str], base: &[String]) -> (Vec<(ItemPath, String)>, &'a [&'b str]) {
    let mut path = base.to_vec();
    loop {
        match rest[0] {
            "{" => {
                let mut all = Vec::new();
                rest = &rest[1..];
                while rest[0] != "}" {
                    let (some, after) = leaves(rest, &path);
                    all.extend(some);
                    rest = after.strip_prefix(&[","]).unwrap_or(after);
                }
                return (all, &rest[1..]);
            }
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" => {}
            segment => path.push(segment.to_owned()),
        }
        match &rest[1..] {
            ["::", after @ ..] => rest = after,
            ["as", name, after @ ..] => return (vec![(path, (*name).to_owned())], after),
            after => {
                let name = path.last().cloned().unwrap_or_default();
                return (vec![(path, name)], after);
            }
        }
    }
}

/// The number of tokens up to the end of an item: its `;`, or the end of its first block.
fn item_length(tokens: &[&str]) -> usize {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        match *token {
            "{" | "(" | "[" => depth += 1,
            "}" | ")" | "]" => depth -= 1,
            _ => {}
        }
        // The depth becomes negative for a field or variant, which has no `;`. Stop at the end of the
        // enclosing block in that case.
        if depth < 0 || (depth == 0 && matches!(*token, ";" | "}")) {
            return index + 1;
        }
    }
    tokens.len()
}

/// Splits Rust code into words and punctuation. Skips comments, and string and character literals.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let Some(first) = text.chars().next() else { return tokens };
        if let Some(length) = comment_length(text).or_else(|| literal_length(text)) {
            text = &text[length..];
            continue;
        }
        let word = text.find(|letter: char| !letter.is_alphanumeric() && letter != '_').unwrap_or(text.len());
        let length = if text.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
        tokens.push(&text[..length]);
        text = &text[length..];
    }
}

fn comment_length(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(text.find('\n').unwrap_or(text.len()));
    }
    text.starts_with("/*").then(|| text.find("*/").unwrap() + 2)
}

/// Returns the byte length of the string or character literal at the start of `text`, if there is one.
fn literal_length(text: &str) -> Option<usize> {
    // A raw string ends with as many `#` as it begins with.
    if let Some(raw) = text.strip_prefix("br").or(text.strip_prefix('r')) {
        let quoted = raw.trim_start_matches('#');
        let end = format!("\"{}", &raw[..raw.len() - quoted.len()]);
        let content = quoted.strip_prefix('"')?;
        return Some(text.len() - content.len() + content.find(&end)? + end.len());
    }

    let mut letters = text.char_indices();
    let (_, quote) = letters.next().filter(|(_, letter)| matches!(letter, '"' | '\''))?;
    let is_lifetime = quote == '\'' && !text.starts_with("'\\") && text.chars().nth(2) != Some('\'');
    if is_lifetime {
        return None;
    }
    loop {
        match letters.next()? {
            (_, '\\') => drop(letters.next()),
            (at, letter) if letter == quote => return Some(at + 1),
            _ => {}
        }
    }
}
