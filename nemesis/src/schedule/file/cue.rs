//! Parses the fields that tie a step to events or to the previous step: `when`, `delay`, `heal-when`,
//! `linger`, `elect` and `nodes = "previous"`.

use strum::VariantNames as _;
use toml::Spanned;

use super::reader::{Reader, RoleOrList};
use super::{BadSchedule, Entry, PREVIOUS};
use crate::aim::Aim;
use crate::aim::shape::Shape;
use crate::schedule::cue::{HealCue, Reaction, StartCue, Trigger};
use crate::schedule::steering::Favorite;
use crate::span::Span;

impl Reader<'_> {
    pub(super) fn start_cue(&self, entry: &Entry) -> Result<Option<StartCue>, BadSchedule> {
        let trigger = entry.when.as_ref().and_then(|when| when.get_ref().parse::<Trigger>().ok());
        match (trigger, &entry.delay, &entry.every) {
            (None, None, _) => Ok(None),
            (None, Some(delay), _) => {
                let known = Trigger::VARIANTS.join(", ");
                Err(self.error(&delay.span(), format!("`delay` needs `when` with one of {known}")))
            }
            (Some(trigger), _, Some(every)) => {
                Err(self.error(&every.span(), format!("a step with `when = \"{trigger}\"` cannot repeat")))
            }
            (Some(trigger), delay, None) => {
                Ok(Some(StartCue { trigger, delay: self.span_or_zero(delay.as_ref())? }))
            }
        }
    }

    pub(super) fn heal_cue(&self, entry: &Entry) -> Result<Option<HealCue>, BadSchedule> {
        let Some(name) = &entry.heal_when else {
            let misplaced = entry.linger.as_ref();
            return misplaced
                .map_or(Ok(None), |linger| Err(self.error(&linger.span(), "`linger` needs `heal-when`")));
        };
        let reaction = name.get_ref().parse::<Reaction>().map_err(|_| {
            let known = Reaction::VARIANTS.join(", ");
            self.error(&name.span(), format!("unknown event `{}`; known: {known}", name.get_ref()))
        })?;
        Ok(Some(HealCue { reaction, linger: self.span_or_zero(entry.linger.as_ref())? }))
    }

    pub(super) fn favorite(&self, entry: &Entry, aim: &Aim) -> Result<Option<Favorite>, BadSchedule> {
        let Some(name) = &entry.elect else { return Ok(None) };
        if !matches!(aim, Aim::Partition { shape: Shape::IsolateLeader, .. }) {
            return Err(
                self.error(&name.span(), "`elect` needs a partition with `shape = \"isolate-leader\"`")
            );
        }
        name.get_ref().parse().map(Some).map_err(|_| {
            let known = Favorite::VARIANTS.join(", ");
            self.error(
                &name.span(),
                format!("unknown value `{}` for `elect`; known: {known}", name.get_ref()),
            )
        })
    }

    pub(super) fn hits_previous(&self, entry: &Entry, aim: &Aim) -> Result<bool, BadSchedule> {
        let Some(nodes) = &entry.nodes else { return Ok(false) };
        // If the system defines a role named `previous`, the role takes precedence over the keyword.
        if !matches!(nodes.get_ref(), RoleOrList::Role(name) if name == PREVIOUS)
            || self.roles.is_role(PREVIOUS)
        {
            return Ok(false);
        }
        if !matches!(aim, Aim::NodeFault { .. }) {
            let problem = format!("`{}` doesn't support `nodes = \"{PREVIOUS}\"`", aim.name());
            return Err(self.error(&nodes.span(), problem));
        }
        Ok(true)
    }

    fn span_or_zero(&self, field: Option<&Spanned<String>>) -> Result<Span, BadSchedule> {
        field.map_or(Ok(Span(0)), |field| self.read(field))
    }
}
