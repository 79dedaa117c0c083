//! Describes the simulator settings of a run that differ from [`SimSettings::plain`].
//!
//! A reduced run has few ops and faults, so much of the cause lies in settings such as frequent snapshots or
//! reordered messages.

use history::text::count;
use nemesis::Span;
use sim::{LinkDelay, OperatorRequest, SimSettings};

/// Returns a sentence that lists the settings that differ from `SimSettings::plain`, if there are any.
pub(super) fn describe(settings: &SimSettings) -> Option<String> {
    let remarks = remarks(settings);
    (!remarks.is_empty()).then(|| format!("Settings: {}.", remarks.join("; ")))
}

fn remarks(settings: &SimSettings) -> Vec<String> {
    let plain = SimSettings::plain();
    let mut remarks = Vec::new();
    if let Some(every) = settings.operator_interval {
        let what = match settings.operator_requests {
            OperatorRequest::Any => "membership changes or leader transfers",
            OperatorRequest::Members => "membership changes",
            OperatorRequest::Leader => "leader transfers",
        };
        remarks.push(format!("{what} about every {every}"));
    }
    if let Some((entries, usual, max, piece)) = settings.snapshots {
        let kept = if max > usual { format!("{usual} to {max}") } else { usual.to_string() };
        remarks.push(format!(
            "a snapshot after {}, {kept} retained in the log, sent in chunks of {piece} bytes",
            count(entries, "entry").replace("entrys", "entries")
        ));
    }
    if let Some(wrong) = settings.lease {
        remarks.push(format!("leader leases, and clock rates wrong by up to {wrong} thousandths"));
    }
    if settings.sessions {
        remarks.push("clients with sessions, which retry requests".to_owned());
    }
    if settings.event_store.is_some_and(|own| own.skips) {
        remarks.push("a projection that skips events".to_owned());
    }
    if settings.event_store.is_some_and(|own| own.deletes) {
        remarks.push("clients that delete streams and set their metadata".to_owned());
    }
    if settings.link_delay != plain.link_delay {
        remarks.push(links(settings.link_delay));
    }
    if settings.sync != plain.sync {
        remarks.push(format!("syncs take {} longer", Span(settings.sync)));
    }
    if settings.turn != plain.turn {
        remarks.push(format!("an event loop iteration takes {}", Span(settings.turn)));
    }
    if settings.uneven {
        remarks.push("some nodes and links are five times slower".to_owned());
    }
    if settings.stalls {
        remarks.push("nodes stall occasionally".to_owned());
    }
    if let Some(limits) = settings.limits {
        let sessions = if settings.sessions {
            String::new()
        } else {
            format!("at most {}; ", count(limits.sessions, "session"))
        };
        remarks.push(format!(
            "{sessions}at most {} bytes of uncommitted entries; values of up to {} bytes",
            limits.uncommitted, limits.value
        ));
    }
    if settings.append != plain.append {
        let size = match settings.append {
            1 => "one entry".to_owned(),
            bytes => format!("{bytes} bytes"),
        };
        remarks.push(format!("at most {size} per append"));
    }
    if settings.window != plain.window {
        remarks.push(format!("at most {} in flight to a follower", count(settings.window, "append")));
    }
    if settings.client_nodes != plain.client_nodes {
        remarks.push(format!("clients talk to the first {} only", count(settings.client_nodes, "node")));
    }
    if settings.power_cut_again != plain.power_cut_again {
        remarks.push(format!("{} percent of recoveries lose power again", settings.power_cut_again));
    }
    if let Some(changes) = settings.power_cut_within {
        remarks.push(format!("power cuts after up to {} on a disk", count(changes, "change")));
    }
    if (settings.segment_size, settings.zeros_ahead) != (plain.segment_size, plain.zeros_ahead) {
        let size = settings.segment_size;
        let ahead = settings.zeros_ahead;
        remarks.push(format!("log segments of {size} bytes, with {ahead} bytes of zeros written ahead"));
    }
    if settings.call_timeout != plain.call_timeout {
        remarks.push(format!("nodes keep a call open for {:?}", settings.call_timeout));
    }
    if (settings.heartbeat, settings.election) != (plain.heartbeat, plain.election) {
        let (min, max) = settings.election;
        remarks
            .push(format!("heartbeats every {:?}, elections after {min:?} to {max:?}", settings.heartbeat));
    }
    remarks
}

fn links(LinkDelay { min, spread, ordered }: LinkDelay) -> String {
    let takes = if spread == 0 {
        Span(min).to_string()
    } else {
        format!("{} to {}, or longer", Span(min), Span(min.saturating_add(spread)))
    };
    format!("messages take {takes}{}", if ordered { "" } else { ", and may be reordered" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unusual_settings_are_described() {
        assert_eq!(describe(&SimSettings::plain()), None);
        let odd = SimSettings {
            operator_interval: Some(Span::millis(700)),
            snapshots: Some((1, 0, 3, 400)),
            link_delay: LinkDelay { min: 50_000, spread: 1_000_000, ordered: false },
            append: 1,
            ..SimSettings::plain()
        };
        assert_eq!(
            describe(&odd).unwrap(),
            "Settings: membership changes or leader transfers about every 700ms; a snapshot after 1 entry, 0 to 3 \
             retained in the log, sent in chunks of 400 bytes; messages take 50us to 1.05ms, or longer, and may \
             be reordered; at most one entry per append."
        );
    }

    /// Fails if a new setting has no description in `remarks`. `odd` differs from the plain settings in every
    /// field.
    #[test]
    fn every_setting_has_a_description() {
        let plain = serde_json::to_value(SimSettings::plain()).unwrap();
        let odd: SimSettings = serde_json::from_value(serde_json::json!({
            "pace": { "least": "1ms", "spread": "2ms", "ordered": false },
            "turn": "1ms", "sync": "1ms", "segment_size": 4096, "zeros_ahead": 512, "append": 300, "window": 4,
            "relapse": 60, "crowd": 2, "patience": "300ms", "heartbeat": "60ms", "election": ["301ms", "601ms"],
            "snapshots": [15, 0, 5, 400], "lease": 50, "wishes": "3s", "wish": "leader", "sessions": true,
            "uneven": true, "stalls": true,
            "limits": { "sessions": 3, "uncommitted": 300, "value": 3000 }, "power": 300,
        }))
        .unwrap();
        let whole = serde_json::to_value(&odd).unwrap();
        let fields = whole.as_object().unwrap();
        assert!(fields.iter().all(|(name, value)| plain.get(name) != Some(value)), "{fields:?}");
        // Three remarks describe two settings each.
        assert_eq!(remarks(&odd).len(), fields.len() - 3, "{:#?}", remarks(&odd));
    }
}
