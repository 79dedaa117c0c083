//! Reads the parts of a system file that refer to a Compose project.
//!
//! Each service becomes part of a role, so the project has to be read before the rest of the file. The caller
//! gets the Compose files from [`compose_source`], and passes the services to the parser in a
//! [`ParseContext`].

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use itertools::Itertools as _;
use serde::Deserialize;
use toml::Spanned;

use super::reader::{Keys, Names, Reader};
use super::role::{NODE_KEYS, ROLE_KEYS, RoleEntry};
use super::{ParseContext, is_reserved_role_name};
use crate::description::ComposeSource;
use crate::error::ParseError;
use crate::files::Files;
use crate::node_limits::MAX_NODES;
use crate::placeholders::Known;

/// The keys allowed in a role that consists of Compose services. Keys about starting nodes are excluded,
/// because the Compose file controls that.
const SERVICE_KEYS: [&str; 11] = [
    "faults",
    "faults-by-name",
    "leader",
    "maintenance",
    "member",
    "output",
    "port",
    "protocol",
    "ready",
    "services",
    "setup",
];

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ComposeEntry {
    compose: Option<Spanned<Names>>,
    profiles: Option<Spanned<Names>>,
    one_shot: Option<Spanned<Names>>,
    #[serde(default)]
    mounts: BTreeMap<Spanned<String>, MountChoice>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum MountChoice {
    Copy,
    Empty,
}

/// Returns the Compose project that a system file names, if any.
pub fn compose_source(
    text: &str,
    files: &Files,
    context: &ParseContext,
) -> Result<Option<ComposeSource>, ParseError> {
    let reader = Reader { text, files, context, known: Known::default(), warnings: RefCell::default() };
    Ok(reader.compose()?.map(Spanned::into_inner))
}

/// Converts a Compose service name into a valid role name. For example, `DB.main` becomes `db-main`, and the
/// reserved name `leader` becomes `leader-service`.
pub fn role_name_for(service: &str) -> String {
    let name = service.to_ascii_lowercase().replace('.', "-");
    if is_reserved_role_name(&name) { format!("{name}-service") } else { name }
}

impl Reader<'_> {
    pub(super) fn compose(&self) -> Result<Option<Spanned<ComposeSource>>, ParseError> {
        let ComposeEntry { compose, profiles, one_shot, mounts } = self.toml()?;
        let Some(compose) = compose else {
            if let Some(key) = mounts.keys().next() {
                return Err(self.error(key.span(), "`mounts` needs the key `compose`"));
            }
            return match profiles.or(one_shot) {
                Some(key) => Err(self.error(key.span(), "`profiles` and `one-shot` need the key `compose`")),
                None => Ok(None),
            };
        };
        let files =
            compose.get_ref().as_slice().iter().map(|file| self.files.resolve(file).into()).collect_vec();
        if files.is_empty() {
            return Err(self.error(compose.span(), "`compose` must name at least one file"));
        }
        let list = |names: Option<Spanned<Names>>| {
            names.map_or(Vec::new(), |names| names.get_ref().as_slice().to_vec())
        };
        let source = ComposeSource {
            files,
            includes_override: matches!(compose.get_ref(), Names::One(_)),
            profiles: list(profiles),
            one_shot: list(one_shot),
            mounts: mounts
                .into_iter()
                .map(|(key, choice)| (key.into_inner(), choice == MountChoice::Copy))
                .collect(),
        };
        Ok(Some(Spanned::new(compose.span(), source)))
    }

    /// Rejects the keys that don't apply to services, in a file that has the key `compose`.
    pub(super) fn check_keys_of_services(
        &self,
        top_level: &Keys,
        roles: &BTreeMap<String, Keys>,
    ) -> Result<(), ParseError> {
        if let Some((key, _)) = top_level.get_key_value("environment") {
            let why = "with `compose`, `environment` belongs in the Compose file, or in an op with `run`";
            return Err(self.error(key.span(), why));
        }
        if let Some(key) = top_level.keys().find(|key| NODE_KEYS.contains(&key.get_ref().as_str())) {
            let why = format!("with `compose`, `{}` belongs in a [role.NAME] table", key.get_ref());
            return Err(self.error(key.span(), why));
        }
        let is_about_start = |name: &str| {
            !SERVICE_KEYS.contains(&name) && (NODE_KEYS.contains(&name) || ROLE_KEYS.contains(&name))
        };
        let Some(key) = roles.values().flat_map(Keys::keys).find(|key| is_about_start(key.get_ref())) else {
            return Ok(());
        };
        let why = format!(
            "with `compose`, a role cannot have `{}`, because the Compose file starts its nodes (allowed: {})",
            key.get_ref(),
            SERVICE_KEYS.join(", ")
        );
        Err(self.error(key.span(), why))
    }

    /// Assigns each service to exactly one role. Creates a role for each service that no `[role.NAME]` table
    /// covers.
    pub(super) fn assign_services(
        &self,
        roles: &mut BTreeMap<Spanned<String>, RoleEntry>,
        compose_key: &Range<usize>,
    ) -> Result<(), ParseError> {
        let all = self.context.services.iter().map(|(name, _)| name.as_str()).collect_vec();
        let mut unclaimed = all.clone();
        for (role, entry) in roles.iter_mut() {
            let namesake = all.iter().copied().find(|service| role_name_for(service) == *role.get_ref());
            let default = Names::One(namesake.unwrap_or(role.get_ref()).to_owned());
            let services = entry.services.get_or_insert(Spanned::new(role.span(), default));
            if services.get_ref().as_slice().is_empty() {
                return Err(self.error(services.span(), "`services` must name at least one service"));
            }
            for service in services.get_ref().as_slice() {
                self.check_name("long-running service", service, services.span(), &all)?;
                let Some(position) = unclaimed.iter().position(|other| other == service) else {
                    return Err(
                        self.error(services.span(), format!("the service `{service}` is in two roles"))
                    );
                };
                unclaimed.remove(position);
            }
        }
        for service in unclaimed {
            let name = Spanned::new(compose_key.clone(), role_name_for(service));
            if let Some((taken, _)) = roles.get_key_value(&name) {
                let why =
                    format!("the service `{service}` needs this name for its own role; add it to `services`");
                return Err(self.error(taken.span(), why));
            }
            let services = Spanned::new(compose_key.clone(), Names::One(service.to_owned()));
            roles.insert(name, RoleEntry::from_services(services));
        }
        Ok(())
    }

    /// Returns the total number of containers in these services, capped at `MAX_NODES + 1`.
    pub(super) fn replicas(&self, services: &[String]) -> u16 {
        let chosen = self.context.services.iter().filter(|(name, _)| services.contains(name));
        chosen.fold(0_u16, |sum, (_, replicas)| sum.saturating_add(*replicas)).min(MAX_NODES + 1)
    }
}
