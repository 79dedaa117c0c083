//! Finds discouraged terms in documentation and identifiers, and suggests the standard term for each. Only
//! terms that are wrong in every context are listed.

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

/// Further terms to avoid in identifiers, in the format of `TERMS`. Prose may need them, as in "bit rot".
const NAME_TERMS: &[(&str, &str)] = &[
    ("weather", "conditions"),
    ("clear up", "restore"),
    ("set right", "reset"),
    ("reliev*", "restore"),
    ("rot", "flipped bit"),
    ("rott*", "corrupted"),
    ("trouble", "fault"),
    ("troubles", "faults"),
    ("own fault", "custom fault"),
    ("own faults", "custom faults"),
    ("patience", "timeout"),
    ("nap", "sleep"),
    ("night", "nightly"),
    ("entrance*", "local address"),
    ("illness", "health error"),
];

/// Words that a constant shouldn't start with, because limits are named `MAX_…` and `MIN_…`.
const LIMIT_WORDS: &[(&str, &str)] =
    &[("MOST", "MAX"), ("LONGEST", "MAX"), ("LEAST", "MIN"), ("SHORTEST", "MIN")];

/// The standard name of a network error. It is allowed even though it matches `refus*`.
const ALLOWED: &str = "connection refused";

/// Returns one message for each discouraged term in Markdown or help text. Code, flags and link targets are
/// exempt, because they must match the spelling of the names that they refer to.
pub fn discouraged_terms(text: &str) -> Vec<String> {
    // Line breaks become spaces, so that a phrase is also found where the text is wrapped.
    let prose = prose(text).to_lowercase();
    let words =
        prose.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_').filter(|word| !word.is_empty());
    let words = words.collect::<Vec<_>>().join(" ");

    let mut messages = Vec::new();
    if text.matches('`').count() % 2 == 1 {
        messages.push("a backtick is unmatched, so prose can't be told from code".to_owned());
    }
    messages.extend(find_terms(&words, TERMS));
    messages
}

/// Returns one message for each discouraged term in an identifier, such as `run_folder` or `MOST_NODES`.
pub fn discouraged_terms_in_name(name: &str) -> Vec<String> {
    let words = words_of_name(name);
    let mut messages = find_terms(&words, TERMS);
    messages.extend(find_terms(&words, NAME_TERMS));
    for (word, replacement) in LIMIT_WORDS {
        if name.split('_').next() == Some(word) {
            messages.push(format!("\"{word}\": write \"{replacement}\""));
        }
    }
    messages
}

/// Converts an identifier to lowercase words: `RunDirectory` and `RUN_DIRECTORY` become `run directory`.
fn words_of_name(name: &str) -> String {
    let mut words = String::new();
    let mut previous = '_';
    for letter in name.chars() {
        if letter.is_uppercase() && previous.is_lowercase() {
            words.push(' ');
        }
        words.push(letter);
        previous = letter;
    }
    words.replace('_', " ").to_lowercase()
}

/// Returns one message for each of `terms` in `words`, which are lowercase and separated by spaces.
fn find_terms(words: &str, terms: &[(&str, &str)]) -> Vec<String> {
    let words = format!(" {words} ").replace(ALLOWED, "");
    let mut messages = Vec::new();
    for (term, replacement) in terms {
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
