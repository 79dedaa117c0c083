//! Collects the effects of a scavenge, and describes them to the operator.

use std::collections::BTreeMap;
use std::path::Path;

use events::group::Losses;
use events::{Event, View, delete_guard};
use history::printable;
use indicatif::HumanBytes;
use projections::{EmittedCopies, ScavengeImpact};

const NEXT_STEPS: &str =
    "restore every node from this backup, and then delete the old data directories and backups";
const NOTHING_TO_ERASE: &str =
    "the backup has nothing to erase; delete or truncate the streams first, and then update the backup";

/// The side effects that the operator has accepted.
#[derive(clap::Args, Clone, Copy, Debug)]
#[command(about = None, long_about = None)]
pub(super) struct Allowed {
    /// Proceed even if erasing the events changes the results of projections
    #[arg(long = "allow-projection-changes")]
    projection_changes: bool,

    /// Proceed even if events that projections have emitted may keep copies of erased data
    #[arg(long = "allow-emitted-copies")]
    emitted_copies: bool,
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) projections: Vec<ScavengeImpact>,
    copies: EmittedCopies,
    streams: BTreeMap<Vec<u8>, Counts>,
    total: Counts,
    group_losses: Losses,
    /// The streams whose deleted events survive because a metadata write made them visible again. Each stream
    /// maps to the revision after its last undeleted event.
    undeleted: BTreeMap<Vec<u8>, u64>,
}

#[derive(Default)]
struct Counts {
    erased: u64,
    redacted: u64,
    bytes: u64,
}

impl Counts {
    fn add(&mut self, event: &Event, copy: Option<&Event>) {
        if let Some(copy) = copy {
            self.redacted += 1;
            self.bytes += event.size().saturating_sub(copy.size()) as u64;
        } else {
            self.erased += 1;
            self.bytes += (event.sent.data.len() + event.sent.metadata.len()) as u64;
        }
    }
}

impl Report {
    pub(super) fn new(old_view: &View, projections: Vec<ScavengeImpact>) -> Report {
        Report {
            projections,
            copies: EmittedCopies::new(old_view),
            group_losses: Losses::new(old_view),
            ..Report::default()
        }
    }

    /// Records an event of the old store and its copy, which is `None` if the event is erased.
    pub(super) fn add(&mut self, old_view: &View, event: &Event, copy: Option<&Event>) {
        for projection in &mut self.projections {
            projection.compare(old_view, event, copy);
        }
        self.copies.add(event, copy);
        if copy.is_some() && delete_guard::was_undeleted(old_view, event) {
            self.undeleted.insert(event.stream.to_vec(), event.revision + 1);
        }
        // Don't count events that an earlier scavenge already erased.
        let is_changed = copy != Some(event) && !old_view.is_erased(event);
        self.group_losses.add(old_view, event, is_changed && copy.is_none());
        if is_changed {
            self.total.add(event, copy);
            self.streams.entry(event.stream.to_vec()).or_default().add(event, copy);
        }
    }

    /// Describes each side effect that the operator hasn't accepted, and which therefore prevents the
    /// scavenge.
    pub(super) fn obstacles(&self, allowed: Allowed) -> Vec<&'static str> {
        let mut obstacles = Vec::new();
        if !allowed.projection_changes && self.projections.iter().any(ScavengeImpact::is_affected) {
            obstacles.push("projections would change, which needs --allow-projection-changes");
        }
        if !allowed.emitted_copies && !self.copies.surviving(&self.projections).is_empty() {
            obstacles
                .push("emitted copies would remain, so truncate their streams or add --allow-emitted-copies");
        }
        obstacles
    }

    /// Returns the JSON data of the `$scavenged` event, which records the totals. `time` is in Unix seconds.
    pub(super) fn to_json(&self, time: u64) -> String {
        let Counts { erased, redacted, bytes } = self.total;
        serde_json::json!({"time": time, "erasedEvents": erased, "redactedEvents": redacted, "freedBytes": bytes})
            .to_string()
    }

    pub(super) fn projection_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for projection in &self.projections {
            lines.push(format!("projection {projection}"));
        }
        for (stream, revision) in self.copies.surviving(&self.projections) {
            let stream = printable(&stream);
            lines.push(format!("warning: {stream} keeps emitted events that may contain erased data"));
            lines.push(format!("  hint: to erase them and all earlier output, run `event-store truncate {stream} --before {revision}` and back up again"));
        }
        lines
    }

    fn warnings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (id, lost) in self.group_losses.by_group() {
            let group = printable(&id.name);
            let stream = printable(&id.source);
            lines.push(format!(
                "warning: group {group} on {stream} loses {} that it hasn't finished",
                events(lost)
            ));
        }
        for (stream, revision) in &self.undeleted {
            let stream = String::from_utf8_lossy(stream);
            let stream = printable(&stream);
            lines.push(format!(
                "warning: {stream} keeps deleted events that a metadata write made visible again"
            ));
            lines.push(format!(
                "  hint: to erase them, truncate the stream with --before {revision} and back up again"
            ));
        }
        lines
    }

    /// The output of a dry run.
    pub(super) fn dry_run(&self, allowed: Allowed) -> String {
        let mut lines = Vec::new();
        if !self.streams.is_empty() {
            lines.push("    ERASED  REDACTED        FREED  STREAM".to_owned());
            for (stream, Counts { erased, redacted, bytes }) in &self.streams {
                let size = HumanBytes(*bytes).to_string();
                let stream = String::from_utf8_lossy(stream);
                lines.push(format!("{erased:>10}  {redacted:>8}  {size:>11}  {}", printable(&stream)));
            }
            lines.push(String::new());
        }
        lines.extend(self.projection_lines());
        lines.extend(self.warnings());
        let Counts { erased, redacted, bytes } = self.total;
        lines.push(format!(
            "dry run: would erase {}, redact {redacted} and free {}",
            events(erased),
            HumanBytes(bytes)
        ));
        lines.extend(self.obstacles(allowed).into_iter().map(str::to_owned));
        if self.streams.is_empty() {
            lines.push(NOTHING_TO_ERASE.to_owned());
        }
        lines.join("\n")
    }

    /// The output of a scavenge that has written a backup to `path`.
    pub(super) fn completed(&self, path: &Path) -> String {
        let mut lines = self.projection_lines();
        lines.extend(self.warnings());
        let Counts { erased, redacted, bytes } = self.total;
        let path = path.to_string_lossy();
        lines.push(format!(
            "{}: erased {}, redacted {redacted} and freed {}",
            printable(&path),
            events(erased),
            HumanBytes(bytes)
        ));
        // Say explicitly if nothing was erased, so that an operator who forgot to delete the streams doesn't
        // assume that the data is gone.
        lines.push(if self.streams.is_empty() { NOTHING_TO_ERASE } else { NEXT_STEPS }.to_owned());
        lines.join("\n")
    }
}

fn events(count: u64) -> String {
    if count == 1 { "1 event".to_owned() } else { format!("{count} events") }
}
