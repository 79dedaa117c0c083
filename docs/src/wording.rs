//! Finds discouraged terms in documentation, and suggests the standard term for each. Only terms that are
//! wrong in every context are listed.

/// Each word or phrase to avoid, and what to write instead. A trailing `*` matches any ending.
const TERMS: &[(&str, &str)] = &[
    ("folder*", "directory"),
    ("subfolder*", "subdirectory"),
    ("the gate", "CI"),
    ("the night", "nightly CI"),
    ("mend*", "fix"),
    ("remed*", "fix"),
    ("refus*", "reject"),
    ("carry out", "execute"),
    ("carries out", "executes"),
    ("carried out", "executed"),
    ("at once", "immediately, or concurrently"),
    ("ended by itself", "crashed"),
    ("ends by itself", "crashes"),
    ("already runs", "external cluster"),
    ("makers", "maintainers"),
    ("texts", "strings"),
    ("set aside", "ignore"),
    ("stand-in*", "placeholder"),
    ("excus*", "exempt"),
    ("minimiz*", "reduce"),
    ("licence*", "license"),
    ("catalogue*", "catalog"),
];

/// The standard name of a network error. It is allowed even though it matches `refus*`.
const ALLOWED: &str = "connection refused";

/// Returns one message for each discouraged term in Markdown or help text. Code, flags and link targets are
/// exempt, because they must match the spelling of the names that they refer to.
pub fn discouraged_terms(text: &str) -> Vec<String> {
    // Line breaks become spaces, so that a phrase is also found where the text is wrapped.
    let prose = prose(text).to_lowercase();
    let words =
        prose.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_').filter(|word| !word.is_empty());
    let words = format!(" {} ", words.collect::<Vec<_>>().join(" ")).replace(ALLOWED, "");

    let mut messages = Vec::new();
    if text.matches('`').count() % 2 == 1 {
        messages.push("a backtick is unmatched, so prose can't be told from code".to_owned());
    }
    for (term, replacement) in TERMS {
        let pattern = match term.strip_suffix('*') {
            Some(stem) => format!(" {stem}"),
            None => format!(" {term} "),
        };
        for (start, _) in words.match_indices(&pattern) {
            let context: Vec<&str> = words[start..].split_whitespace().take(6).collect();
            messages.push(format!("\"{}\": write \"{replacement}\"", context.join(" ")));
        }
    }
    messages
}

fn prose(text: &str) -> String {
    // After splitting at backticks, every second part is code. This also holds for fenced blocks, because a
    // fence has an odd number of backticks.
    let outside_code: Vec<&str> = text.split('`').step_by(2).collect();
    let outside_code = outside_code.join(" ");

    let mut parts = outside_code.split("](");
    let mut prose = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        prose.push(' ');
        prose += part.split_once(')').map_or(part, |(_target, rest)| rest);
    }
    prose
}
