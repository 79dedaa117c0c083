//! Finds the lists in a YAML or JSON file, because any of them may be a command with a password.

use yaml_rust2::parser::{Event, Parser};

/// Returns the scalar items of each list in a YAML document. Stops at the first syntax error, and doesn't
/// expand aliases.
pub(super) fn in_yaml(text: &str) -> Vec<Vec<String>> {
    let mut parser = Parser::new_from_str(text);
    let mut lists = Vec::new();
    // Keep a stack of the open collections. A list holds its scalars so far, and a mapping is `None`.
    let mut open: Vec<Option<Vec<String>>> = Vec::new();
    while let Ok((event, _)) = parser.next_token() {
        match event {
            Event::SequenceStart(..) => open.push(Some(Vec::new())),
            Event::MappingStart(..) => open.push(None),
            Event::SequenceEnd | Event::MappingEnd => lists.extend(open.pop().flatten()),
            Event::Scalar(word, ..) => {
                if let Some(Some(list)) = open.last_mut() {
                    list.push(word);
                }
            }
            Event::StreamEnd => break,
            _ => {}
        }
    }
    lists
}
