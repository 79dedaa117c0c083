//! The fields of a `[[step]]` table, and which of them hold the parameters of each kind of fault.

use std::ops::Range;

use serde::Deserialize;
use strum::{IntoStaticStr, VariantArray};
use toml::Spanned;

use super::BadSchedule;
use super::moment::MomentEntry;
use super::node_fault::{ConditionsEntry, SkewEntry};
use super::reader::{Reader, RoleOrList};
use crate::fault::kind::Kind;
use crate::fault::{NodeFault, Skew};

/// A step as it is written in the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Entry {
    pub(super) at: Option<Spanned<String>>,
    pub(super) after: Option<Spanned<u64>>,
    pub(super) when: Option<Spanned<String>>,
    pub(super) delay: Option<Spanned<String>>,
    pub(super) on: Option<Spanned<MomentEntry>>,
    pub(super) every: Option<Spanned<String>>,
    pub(super) until: Option<Spanned<String>>,
    pub(super) lasting: Option<Spanned<String>>,
    pub(super) heal_when: Option<Spanned<String>>,
    pub(super) linger: Option<Spanned<String>>,
    pub(super) fault: Spanned<String>,
    pub(super) shape: Option<Spanned<String>>,
    pub(super) blocks: Option<Spanned<Vec<Vec<String>>>>,
    pub(super) links: Option<Spanned<RoleOrList>>,
    pub(super) sever: Option<Spanned<String>>,
    pub(super) elect: Option<Spanned<String>>,
    #[serde(alias = "weather")]
    pub(super) conditions: Option<Spanned<ConditionsEntry>>,
    pub(super) nodes: Option<Spanned<RoleOrList>>,
    pub(super) skew: Option<Spanned<SkewEntry>>,
    pub(super) pace: Option<Spanned<String>>,
    pub(super) command: Option<Spanned<String>>,
}

/// The fields of a step that depend on the fault.
#[derive(Clone, Copy, PartialEq, Eq, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub(super) enum Field {
    Shape,
    Blocks,
    Links,
    Sever,
    Conditions,
    Nodes,
    Skew,
    Pace,
    Command,
}

impl Field {
    /// Returns the fields that a step with this kind of fault may set.
    pub(super) fn for_kind(kind: Kind) -> &'static [Field] {
        match kind {
            Kind::Partition => &[Field::Shape, Field::Blocks, Field::Links, Field::Nodes, Field::Sever],
            Kind::Packets => &[Field::Links, Field::Conditions],
            Kind::Clock => &[Field::Nodes, Field::Skew],
            Kind::SlowDisk => &[Field::Nodes, Field::Pace],
            Kind::Maintenance => &[Field::Nodes, Field::Command],
            Kind::LoseResponse | Kind::LoseRequest => &[Field::Nodes, Field::Sever],
            _ => &[Field::Nodes],
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the field's byte range in the schedule file, or `None` if the step doesn't set it.
    pub(super) fn place(self, entry: &Entry) -> Option<Range<usize>> {
        match self {
            Field::Shape => entry.shape.as_ref().map(Spanned::span),
            Field::Blocks => entry.blocks.as_ref().map(Spanned::span),
            Field::Links => entry.links.as_ref().map(Spanned::span),
            Field::Sever => entry.sever.as_ref().map(Spanned::span),
            Field::Conditions => entry.conditions.as_ref().map(Spanned::span),
            Field::Nodes => entry.nodes.as_ref().map(Spanned::span),
            Field::Skew => entry.skew.as_ref().map(Spanned::span),
            Field::Command => entry.command.as_ref().map(Spanned::span),
            Field::Pace => entry.pace.as_ref().map(Spanned::span),
        }
    }
}

impl Reader<'_> {
    /// Parses the parameters of a generic node fault.
    pub(super) fn parameters(&self, entry: &Spanned<Entry>, kind: Kind) -> Result<NodeFault, BadSchedule> {
        let Entry { skew, pace, .. } = entry.get_ref();
        let missing = |field: Field| self.missing(entry, kind, field.name());
        Ok(match kind {
            Kind::Clock => NodeFault::Clock(self.skew(skew.as_ref().ok_or_else(|| missing(Field::Skew))?)?),
            Kind::SlowDisk => {
                NodeFault::SlowDisk(self.read(pace.as_ref().ok_or_else(|| missing(Field::Pace))?)?)
            }
            _ => NodeFault::default_for(kind),
        })
    }
}

/// Returns the TOML line for a node fault's parameter, such as `pace = "stuck"`, if it has one.
pub(super) fn parameter_field(node_fault: &NodeFault) -> Option<String> {
    Some(match node_fault {
        NodeFault::Clock(Skew::Jump { by }) => format!("skew = {{ jump = \"{by}\" }}"),
        NodeFault::Clock(Skew::Drift { percent }) => format!("skew = {{ drift = {percent} }}"),
        NodeFault::Clock(Skew::Strobe { by, every }) => {
            format!("skew = {{ strobe = \"{by}\", every = \"{every}\" }}")
        }
        NodeFault::SlowDisk(pace) => format!("pace = \"{pace}\""),
        NodeFault::Maintenance(Some(command)) => format!("command = \"{command}\""),
        _ => return None,
    })
}
