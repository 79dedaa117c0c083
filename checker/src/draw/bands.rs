//! Describes the faults of a history, which figures draw as bands.

use checker_core::scan::fault_intervals;
use history::NemesisOp;
use serde::Serialize;
use serde_json::Value;

use crate::draw::text::shortened;

/// The band that shows a fault, or a period in which the nemesis waited.
#[derive(Serialize)]
pub(crate) struct Band {
    /// The full description, such as `partition n1 | n2 n3 (hold)`.
    pub(crate) name: String,
    /// The description without the fault's parameters.
    pub(crate) label: String,
    tip: String,
    /// The indexes of the history lines at which the fault begins and ends.
    from: u64,
    to: Option<u64>,
    /// The times at which the fault begins and ends, in nanoseconds.
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    /// True if this is a wait, such as `await-health`, and not a fault.
    pub(crate) awaits: bool,
    /// The `f` (`kind`) and the value (`on`) of the nemesis op that injected the fault.
    #[serde(skip)]
    pub(crate) kind: String,
    #[serde(skip)]
    pub(crate) on: Value,
    /// The time at which the fault took effect. For example, a power failure stalls syncs before it kills the
    /// node.
    #[serde(skip)]
    pub(crate) confirmed: u64,
    /// The time at which the heal began. For example, a killed node is restarted at this time, but the fault
    /// only ends when the node responds.
    pub(crate) healing: Option<u64>,
}

/// Returns the bands of a history, ordered by start.
pub(crate) fn bands(nemesis: &[NemesisOp]) -> Vec<Band> {
    let drawn = fault_intervals(nemesis).into_iter().map(|interval| {
        let label = format!("{}{}", interval.f, nodes_of(&interval.on));
        let name = format!("{label}{}", details_of(&interval.on));
        let until = interval.to.map_or("to the end".to_owned(), |to| format!("to {to}"));
        let error = interval.error.map_or_else(String::new, |error| format!("\n{}", shortened(error, 160)));
        Band {
            tip: format!("{name}\nindex {} {until}{error}", interval.from),
            label: beginning(&label, 40),
            name: shortened(&name, 60),
            from: interval.from,
            to: interval.to,
            began: interval.began,
            ended: interval.ended,
            awaits: interval.f.starts_with("await"),
            kind: interval.f.to_owned(),
            on: interval.on,
            confirmed: interval.confirmed.unwrap_or(interval.began),
            healing: interval.healing,
        }
    });
    drawn.collect()
}

/// The maximum number of links listed in a label. With more links, it shows only their count.
const MAX_LINKS: usize = 4;

/// The nodes or links of a fault, such as " n4 | n1 n2 n3 n5" or " n2".
fn nodes_of(on: &Value) -> String {
    let names = |value: &Value| {
        let names = value
            .as_array()
            .map(|all| all.iter().map(|one| one.as_str().map_or_else(|| one.to_string(), str::to_owned)));
        names.map(|names| names.collect::<Vec<String>>().join(" "))
    };
    let blocks =
        || Some(on.get("blocks")?.as_array()?.iter().filter_map(names).collect::<Vec<_>>().join(" | "));
    let listed = |field| names(on.get(field)?);
    if !on.is_object() {
        return if on.is_null() { String::new() } else { format!(" {on}") };
    }
    let node = || on.get("node")?.as_str().map(str::to_owned);
    let links = || match on.get("links")?.as_array()?.len() {
        ..=MAX_LINKS => listed("links"),
        many => Some(format!("on {many} links")),
    };
    let named = blocks().or_else(|| listed("nodes")).or_else(links).or_else(node);
    named.map_or_else(String::new, |named| format!(" {named}"))
}

/// Formats a fault's parameters, such as " (hold)".
fn details_of(on: &Value) -> String {
    if let Some(request) = on["request"]["name"].as_str() {
        return format!(" ({request})");
    }
    let fields = on.as_object().into_iter().flatten();
    let others = fields.filter(|(name, _)| !["blocks", "nodes", "links", "node"].contains(&name.as_str()));
    let details: Vec<String> = others.map(|(name, value)| detail(name, value)).collect();
    if details.is_empty() { String::new() } else { format!(" ({})", details.join(", ")) }
}

/// Truncates `text` to `max` characters, adding an ellipsis if it was longer.
fn beginning(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The fault parameters that are percentages.
const PERCENTAGES: [&str; 5] = ["drift", "loss", "connections", "duplicate", "reorder"];

/// Formats one fault parameter, such as `drift -50%` or `hold`.
fn detail(name: &str, value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| detail(name, value)).collect::<Vec<String>>().join(", ")
        }
        Value::String(text) if name == "sever" => text.clone(),
        Value::String(text) => format!("{name} {text}"),
        _ if PERCENTAGES.contains(&name) => format!("{name} {value}%"),
        _ => format!("{name} {value}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fault_name_includes_targets_and_parameters() {
        let shown = |f: &str, value: Value| {
            let line = NemesisOp { index: 1, time: 1, f: f.to_owned(), value, error: None };
            let band = &bands(&[line])[0];
            [band.name.clone(), band.label.clone()]
        };
        let cut = json!({ "blocks": [["n1"], ["n2", "n3"]], "sever": "hold" });
        assert_eq!(shown("partition", cut), ["partition n1 | n2 n3 (hold)", "partition n1 | n2 n3"]);
        let clock = json!({ "nodes": ["n1"], "skew": { "drift": -50 } });
        assert_eq!(shown("clock", clock), ["clock n1 (drift -50%)", "clock n1"]);
        let packets = json!({ "links": ["n1→n2"], "conditions": { "delay": "5ms", "duplicate": 10 } });
        assert_eq!(shown("packets", packets), ["packets n1→n2 (delay 5ms, duplicate 10%)", "packets n1→n2"]);
        let many = json!({ "links": ["n1→n2", "n1→n3", "n2→n1", "n2→n3", "n3→n1"] });
        assert_eq!(shown("packets", many), ["packets on 5 links"; 2]);
        assert_eq!((&*beginning("n1→n2", 5), &*beginning("n1→n2", 3)), ("n1→n2", "n1→…"));
    }

    #[test]
    fn fault_lasts_until_its_heal_completes() {
        let line = |index, f: &str, nodes: &[&str], evidence: bool| NemesisOp {
            index,
            time: index,
            f: f.to_owned(),
            value: if evidence {
                json!({ "nodes": nodes, "evidence": {} })
            } else {
                json!({ "nodes": nodes })
            },
            error: None,
        };
        let nemesis = [
            line(1, "kill", &["n1"], false),
            line(2, "kill", &["n1"], true),
            line(3, "pause", &["n2", "n3"], false),
            line(4, "heal-kill", &["n1"], false),
            line(6, "heal-kill", &["n1"], true),
            line(7, "kill", &["n1"], false),
        ];
        let seen = bands(&nemesis);
        let bands: Vec<_> = seen.iter().map(|band| (band.name.as_str(), band.from, band.to)).collect();
        assert_eq!(bands, [("kill n1", 1, Some(6)), ("pause n2 n3", 3, None), ("kill n1", 7, None)]);
    }
}
