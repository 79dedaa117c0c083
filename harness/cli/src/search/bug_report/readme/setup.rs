//! The parts of the README that describe the cluster: its versions, its disks, and how each role is started.

use std::fs;
use std::path::{Path, PathBuf};

use faulty_disk::model::{NameModel, Rules, Sector};
use history::text::count;
use itertools::Itertools as _;
use nemesis::{NodeId, Role};
use report::words::quote;
use runner::Disk;
use runner::directory::RunSetup;

use super::{BugReport, Markdown, Readme};
use crate::fault_sentences::and_list;

/// The maximum length of a script or configuration file that is quoted in the README. Longer files are
/// attached.
const MAX_QUOTED_LINES: usize = 12;

impl Readme<'_> {
    /// Returns the first reproduction step, as in `Start 3 nodes: api (n1, n2) and db (n3).`
    pub(super) fn first_step(&self) -> String {
        let roles = self.report.plan.layout.roles();
        let nodes = count(roles.nodes().len(), "node");
        if roles.as_slice().len() == 1 {
            return format!("Start {nodes}.");
        }
        let describe = |role: &Role| format!("{} ({})", role.name(), role.nodes().iter().join(", "));
        format!("Start {nodes}: {}.", and_list(roles.as_slice().iter().map(describe).collect_vec()))
    }

    /// Attaches the `after-power` files that `sentences` mention, which list the data lost in a power
    /// failure. Rewrites their paths in `sentences` to point to the attachments.
    pub(super) fn attach_power_losses(&self, out: &mut Markdown<'_>, sentences: &mut [String]) {
        let BugReport { run, results, .. } = self.report;
        for node in results.nodes.iter().map(|node| node.name) {
            let directory = format!("nodes/{node}/after-power");
            for list in files_in(&run.join(&directory)) {
                let name = file_name(&list);
                let reference = format!("{directory}/{name}");
                for sentence in sentences.iter_mut().filter(|sentence| sentence.contains(&reference)) {
                    let losses = history::read_text(&list).unwrap_or_default();
                    let copy = out.attach(&format!("{node}-power-failure-{name}"), &losses);
                    *sentence = sentence.replace(&reference, &copy);
                }
            }
        }
    }

    pub(super) fn add_configuration(&self, out: &mut Markdown<'_>, started: &RunSetup) {
        let BugReport { plan, results, .. } = self.report;
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let unknown =
            if results.details.program.version.is_none() { " (it doesn't report its version)" } else { "" };
        let versions = [
            format!("{}{unknown}", self.program(started)),
            format!("harness {}, Linux {}", env!("CARGO_PKG_VERSION"), kernel.trim()),
        ];
        out.block("## Versions", &versions);

        let mut lines = vec![format!("nodes: {}", plan.layout.roles().nodes().len())];
        let stored = self.case.clone().without_secrets().flags().settings;
        lines.extend(stored.iter().map(|setting| format!("--set {}={}", setting.name, setting.value)));
        lines.extend(plan.nodes.bugs.iter().map(|bug| format!("enabled bug: {bug}")));
        if plan.disks.kind == Disk::Lossy {
            lines.push("a killed node loses all writes that it has not synced".to_owned());
        }
        if !plan.network.link_delay.is_zero() {
            lines.push(format!("latency between nodes: {:?} in each direction", plan.network.link_delay));
        }
        out.block("## Configuration", &lines);
        if results.faults.iter().any(|fault| fault.name() == nemesis::Kind::Power.name()) {
            out.paragraph(&crash_model(plan.disks.faulty.rules));
        }

        let containers = started.nodes.iter().flatten().filter_map(|(name, node)| {
            let container = node.container.as_ref()?;
            Some(format!(
                "{name}: {}, image {} ({:.19})",
                container.service, container.image, container.image_id
            ))
        });
        out.block("The nodes are these Compose services:", &containers.collect_vec());

        // Show only the first node of each role, because the others differ only in their names and addresses.
        let roles = plan.layout.roles().as_slice();
        for role in roles {
            let Some(&node) = role.nodes().first() else { continue };
            let label = if roles.len() > 1 { format!("{} ({node})", role.name()) } else { node.to_string() };
            self.add_start(out, started, node, &label);
        }
    }

    /// Adds the command that starts a node, with its scripts and configuration files.
    fn add_start(&self, out: &mut Markdown<'_>, started: &RunSetup, node: NodeId, label: &str) {
        let BugReport { plan, run, .. } = self.report;
        let process = started.nodes.as_ref().and_then(|nodes| nodes.get(&node.to_string()));
        let Some(process) = process.filter(|process| process.program != Path::new("")) else { return };
        let program = process.program_name.clone().unwrap_or_else(|| file_name(&process.program));
        let words = [&program].into_iter().chain(&process.arguments).collect_vec();

        // Redact before shell-quoting, because quoting can change a secret so that it no longer matches.
        let quoted = words.iter().map(|word| quote(&out.redactions.apply(word))).collect_vec();
        let command = quoted.chunks(8).map(|words| words.join(" ")).join(" \\\n    ");
        let label = out.escaped(label);
        out.block(&format!("This command starts {label}:"), &[command]);

        // Include only the scripts of catalog systems, because the user's own scripts have already been
        // copied into the report.
        let scripts = plan.layout.unpacked_scripts(node, run);
        let mut files = scripts.as_deref().map_or_default(files_in);
        files.retain(|script| words.iter().any(|word| Path::new(word).file_name() == script.file_name()));
        files.extend(files_in(&run.join(format!("nodes/{node}/config"))));
        files.retain(|file| self.files.omitted.keys().all(|omitted| omitted.file_name() != file.file_name()));
        for file in files {
            let text = history::read_text(&file).unwrap_or_default();
            let name = out.escaped(&file_name(&file));
            if text.lines().count() <= MAX_QUOTED_LINES {
                out.block(&format!("This is the {name} of {label}:"), &[text]);
            } else {
                let copy = out.attach(&format!("{node}-{}", file_name(&file)), &text);
                out.paragraph(&format!("The {name} of {label} is [attached]({copy})."));
            }
        }
    }
}

/// Describes what a power failure can do. A maintainer needs this to choose a file system that shows the bug.
fn crash_model(rules: Rules) -> String {
    let names = if rules.names == NameModel::Posix {
        "`--crash-model posix`: creating, renaming or removing a file is durable only after a sync of its directory. \
         ext4 and XFS guarantee more, so the failure may not occur on them"
    } else {
        "`--crash-model journal`: files are created, renamed and removed in order, as in ext4 and XFS"
    };
    let sector = if rules.sector == Sector::Small { 512 } else { 4096 };
    format!(
        "Power failures were simulated with {names}. A write that wasn't synced can be lost, be torn at a multiple of \
         {sector} bytes, or leave zeros in a file that it has extended."
    )
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_file()).sorted().collect()
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
