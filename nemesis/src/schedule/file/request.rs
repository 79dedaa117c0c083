//! Validates the steps whose fault is triggered by a request or response between two nodes.

use toml::Spanned;

use super::reader::Reader;
use super::{BadSchedule, Entry};
use crate::{Aim, RequestFault, Step, Who};

impl Reader<'_> {
    /// Validates a step that is triggered by a request or response. For example, `lose-response` needs
    /// `on = { response = … }`. Also parses `sever` for `lose-request` and `lose-response`.
    pub(super) fn complete_request_step(
        &self,
        spanned: &Spanned<Entry>,
        step: &mut Step,
    ) -> Result<(), BadSchedule> {
        let entry = spanned.get_ref();
        let place = entry.on.as_ref().map_or_else(|| spanned.span(), Spanned::span);
        let reject = |problem: &str| Err(self.error(&place, problem));

        let fault = RequestFault::from_kind(step.aim.kind());
        let moment = step.moment.as_ref().filter(|moment| moment.is_at_request());
        let (fault, moment) = match (fault, moment) {
            (None | Some(RequestFault::Kill), None) => return Ok(()),
            (None, Some(_)) => {
                return reject(
                    "only `lose-request`, `delay-request`, `lose-response` and `kill` can wait for a request or response",
                );
            }
            (Some(fault), Some(moment)) if fault.activity() == moment.activity => (fault, moment),
            (Some(fault), _) => {
                return reject(&format!(
                    "fault `{}` needs `on = {{ {} = \"PATTERN\" }}`",
                    fault.name(),
                    fault.activity()
                ));
            }
        };
        self.roles.check_several().map_err(|error| self.error(&place, error.to_string()))?;

        let has_fixed_nodes =
            matches!(step.aim, Aim::Exactly(_) | Aim::NodeFault { who: Who::All | Who::These(_), .. });
        if entry.nodes.is_none() || !has_fixed_nodes || moment.node.is_some() {
            return reject(
                "this fault hits the node that sends the request; set `nodes` to a role or a list, and omit `node`",
            );
        }
        if step.heal_cue.is_some() {
            return reject("a fault at a request does not support `heal-when`; use `lasting`");
        }
        if let Some(name) = &moment.peer {
            let Some(peer) = self.roles.get(name) else {
                return reject(&self.roles.unknown(name).to_string());
            };
            if step.example_fault(self.roles).is_some_and(|fault| fault.nodes().is_subset(peer.nodes())) {
                return reject(
                    "`nodes` sends the request and `peer` receives it, so they must be different roles",
                );
            }
        }
        if fault.is_loss() {
            step.sever = Some(self.sever(entry)?);
        }
        Ok(())
    }
}
