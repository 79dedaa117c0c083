//! Configuration files that are filled in for each node.
//!
//! A line with `{each.host}` or the like is repeated for each node of the role, and one with `{db.each.host}`
//! for each node of the role `db`. That covers lists of members and backends without a template language.

use std::path::Path;

use crate::error::ParseError;
use crate::placeholders::{Known, Placeholders, each_role, names};

/// A file with placeholders.
#[derive(Clone, Debug)]
pub struct Template {
    /// The file's name in the `{config}` directory.
    pub name: String,
    pub(crate) text: String,
}

impl Template {
    /// Creates a template from a file's path and text. Fails with a line number if a placeholder is invalid.
    pub(crate) fn parse(path: &str, text: String, known: &Known) -> Result<Template, ParseError> {
        for (index, line) in text.lines().enumerate() {
            known.check_template(line).map_err(|why| ParseError::new(index + 1, why))?;
        }
        let name = Path::new(path).file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Template { name, text })
    }

    /// Renders the template for one node. `nodes_of` returns the placeholder values of each node in a role.
    /// An empty role name means the node's own role.
    pub fn fill(&self, values: &Placeholders, nodes_of: impl Fn(&str) -> Vec<Placeholders>) -> String {
        let mut out = String::new();
        for line in self.text.lines() {
            let Some((role, _)) = names(line).find_map(each_role) else {
                out.push_str(&values.fill(line));
                out.push('\n');
                continue;
            };
            let prefix = if role.is_empty() { "each.".to_owned() } else { format!("{role}.each.") };
            for node in nodes_of(role) {
                let mut values = values.clone();
                values.add(&prefix, &node);
                out.push_str(&values.fill(line));
                out.push('\n');
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use nemesis::NodeId;

    use super::*;

    fn parse(text: &str) -> Result<Template, ParseError> {
        Template::parse("conf/a.cfg", text.to_owned(), &Known::new(vec!["db".to_owned()], Vec::new()))
    }

    #[test]
    fn line_with_each_is_repeated_for_the_nodes_of_its_role() {
        let node =
            |number: u8| Placeholders::of_address(NodeId(number.into()), 1, ([10, 0, 0, number], 80).into());
        let template = parse("me {node} ${user}\r\n  {node} to {db.each.node}\npeer {each.host}").unwrap();
        let nodes_of = |role: &str| if role == "db" { vec![node(2), node(3)] } else { vec![node(1)] };
        assert_eq!(
            template.fill(&node(1), nodes_of),
            "me n1 ${user}\n  n1 to n2\n  n1 to n3\npeer 10.0.0.1\n"
        );
        assert_eq!(template.name, "a.cfg");
    }

    #[test]
    fn mistake_names_its_line() {
        for (line, expected) in [
            ("{dta}", "line 2: unknown placeholder `{dta}`"),
            ("{app.each.host}", "line 2: unknown role in `{app.each.host}`"),
            ("{db.each.data}", "line 2: unknown placeholder `{db.each.data}`"),
            ("{db.each.host} {each.host}", "line 2: a line can be repeated for the nodes of one role only"),
        ] {
            let error = parse(&format!("fine\n{line}")).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
