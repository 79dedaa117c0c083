//! Rewrites the symbols in a Rust backtrace, so that a function has the same name with any compiler.
//!
//! Older compilers use the *legacy* symbol format by default, and newer ones use *v0*, which also includes
//! generic arguments:
//!
//! | Legacy | v0 |
//! |---|---|
//! | `store::Log<T>::append` | `<store::Log<u8>>::append` |
//! | `store::run::{{closure}}` | `store::run::<u8>::{closure#0}` |
//! | `store::read::<impl store::Log>::get` | `<store::Log>::get` |
//! | `alloc::slice::<impl [T]>::repeat` | `<[u8]>::repeat` |
//!
//! With `RUST_BACKTRACE=full`, both formats add hashes that can change with each build.

pub(super) const RUNTIME_CRATES: [&str; 4] = ["std", "core", "alloc", "__rustc"];

/// Returns a plain path such as `store::Log<u8>::append`, or `<Type as Trait>::method`, without hashes.
pub(super) fn normalize(symbol: &str) -> String {
    // The arrow of a function type would look like a closing bracket.
    let mut symbol = without_hashes(symbol).replace("->", "");

    // Drop the module of an `impl` block, because v0 doesn't have it.
    if let Some((_module, block)) = symbol.split_once("::<impl ")
        && let Some((owner, method)) = split_owner(&format!("<{block}"))
    {
        symbol = match owner.split_once(" for ") {
            Some((trait_name, type_name)) => format!("<{type_name} as {trait_name}>{method}"),
            None => format!("<{owner}>{method}"),
        };
    }

    if let Some((owner, method)) = split_owner(&symbol)
        && !owner.contains(" as ")
    {
        // Only the standard library can add methods to a primitive type.
        let module = if crate_of(owner).is_some() { "" } else { "core::" };
        symbol = format!("{module}{owner}{method}");
    }

    let segments = symbol.split("::").map(|segment| match segment.strip_prefix("{closure#") {
        Some(rest) => format!("{{{{closure}}}}{}", rest.split_once('}').map_or("", |(_, after)| after)),
        None => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("::").replace("::<", "<")
}

/// True if a normalized symbol belongs to the standard library or to the C runtime.
pub(super) fn is_runtime(symbol: &str) -> bool {
    let owner = split_owner(symbol).map_or(symbol, |(owner, _)| owner);
    // The compiler generates these functions to call a closure.
    if owner.contains(" as core::ops::function::") {
        return true;
    }
    // An implementation for a primitive type, such as `<u8 as Display>`, belongs to the trait's crate.
    owner.split(" as ").find_map(crate_of).is_none_or(|name| RUNTIME_CRATES.contains(&name))
}

/// Removes the legacy suffix `::h0123456789abcdef`, and the hash in v0's `store[0123456789abcdef]::run`.
fn without_hashes(symbol: &str) -> String {
    let is_hash = |text: &str| text.len() >= 8 && text.chars().all(|c| c.is_ascii_hexdigit());
    let symbol = symbol.rsplit_once("::h").filter(|(_, hash)| is_hash(hash)).map_or(symbol, |(name, _)| name);

    let mut pieces = symbol.split('[');
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once(']') {
            Some((hash, rest)) if is_hash(hash) => plain.push_str(rest),
            _ => plain.extend(["[", piece]),
        }
    }
    plain
}

/// Splits `<store::Log<u8>>::append` into `store::Log<u8>` and `::append`.
fn split_owner(symbol: &str) -> Option<(&str, &str)> {
    let inside = symbol.strip_prefix('<')?;
    let mut depth = 0_usize;
    for (index, c) in inside.char_indices() {
        match c {
            '<' => depth += 1,
            '>' if depth == 0 => return Some((&inside[..index], &inside[index + 1..])),
            '>' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Returns the crate of a path such as `&mut store::Log`, or `None` for a primitive type such as `[u8]`.
fn crate_of(path: &str) -> Option<&str> {
    let (start, _) = path.split_once("::")?;
    let name = start.rsplit([' ', '&']).next()?;
    let is_identifier = !start.contains(['[', '(', '*', '<']);
    is_identifier.then_some(name)
}
