//! Parses the fields of a schedule step that select nodes and links, and reports errors with line numbers.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Range;
use std::str::FromStr;

use serde::Deserialize;
use strum::VariantArray as _;
use toml::Spanned;

use super::{BadSchedule, Entry, Field};
use crate::aim::route::Route;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge, Sever};
use crate::ids::{Link, NodeId, Nodes};
use crate::roles::{Definition, Roles, Target};

/// The value of `nodes` or `links`: a single selector such as `"leader"`, or a list such as `["n1", "n2"]`.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a role such as \"leader\" or a list such as [\"n1\"]")]
pub(super) enum RoleOrList {
    Role(String),
    List(Vec<String>),
}

pub(super) struct Reader<'a> {
    pub(super) text: &'a str,
    pub(super) roles: &'a Roles,
    /// The nodes of all roles.
    pub(super) nodes: &'a Nodes,
}

impl Reader<'_> {
    pub(super) fn error(&self, span: &Range<usize>, problem: impl Into<String>) -> BadSchedule {
        let before = self.text.as_bytes().iter().take(span.start);
        BadSchedule { line: 1 + before.filter(|byte| **byte == b'\n').count(), problem: problem.into() }
    }

    pub(super) fn read<T: FromStr<Err: ToString>>(&self, field: &Spanned<String>) -> Result<T, BadSchedule> {
        field.get_ref().parse().map_err(|error: T::Err| self.error(&field.span(), error.to_string()))
    }

    /// Rejects fields that don't apply to this fault.
    pub(super) fn check_fields(
        &self,
        entry: &Spanned<Entry>,
        kind: impl Display,
        fields: &[Field],
    ) -> Result<(), BadSchedule> {
        let others = Field::VARIANTS.iter().filter(|field| !fields.contains(field));
        let mut found = others.filter_map(|field| Some((field, field.place(entry.get_ref())?)));
        match found.next() {
            None => Ok(()),
            Some((field, place)) => {
                let has = itertools::join(fields.iter().map(|field| format!("`{}`", field.name())), ", ");
                Err(self.error(
                    &place,
                    format!("fault `{kind}` has no field `{}`; its fields are {has}", field.name()),
                ))
            }
        }
    }

    pub(super) fn missing(&self, entry: &Spanned<Entry>, kind: Kind, field: &str) -> BadSchedule {
        self.error(&entry.span(), format!("fault `{kind}` needs the field `{field}`"))
    }

    pub(super) fn sever(&self, entry: &Entry) -> Result<Sever, BadSchedule> {
        let Some(field) = &entry.sever else { return Ok(Sever::Hold) };
        match field.get_ref().as_str() {
            "hold" => Ok(Sever::Hold),
            "cut" => Ok(Sever::Cut),
            other => {
                Err(self
                    .error(&field.span(), format!("unknown value `{other}` for `sever`; known: hold, cut")))
            }
        }
    }

    pub(super) fn partition(&self, spanned: &Spanned<Entry>) -> Result<Aim, BadSchedule> {
        let entry = spanned.get_ref();
        let sever = self.sever(entry)?;
        // If the step names a role instead of a shape, return this placeholder. `Target::apply` completes it
        // later.
        let for_target = Aim::Partition { shape: Shape::One, sever };
        let nodes = entry.nodes.as_ref();
        let grudge = match (&entry.shape, &entry.blocks, &entry.links, nodes) {
            (Some(shape), None, None, None) => {
                return Ok(Aim::Partition { shape: self.shape(shape)?, sever });
            }
            (None, None, None, Some(nodes)) => match nodes.get_ref() {
                RoleOrList::Role(_) => return Ok(for_target),
                RoleOrList::List(_) => {
                    return Err(self.error(&nodes.span(), "to cut off a list of nodes, use `blocks`"));
                }
            },
            (None, Some(blocks), None, None) => self.blocks(blocks)?,
            (None, None, Some(links), None) => match links.get_ref() {
                RoleOrList::List(names) => Grudge::Links(self.links(names, &links.span())?),
                RoleOrList::Role(name) if self.is_target(name) => return Ok(for_target),
                RoleOrList::Role(_) => {
                    let problem =
                        "the `links` of a partition are a list such as [\"n1→n2\"]; for a role, set `shape`";
                    return Err(self.error(&links.span(), problem));
                }
            },
            _ => {
                let problem = "a partition needs exactly one of `shape`, `blocks`, `links` and `nodes`";
                return Err(self.error(&spanned.span(), problem));
            }
        };
        Ok(Aim::Exactly(Fault::Partition { grudge, sever }))
    }

    /// Parses a shape with an optional role, such as `ring` or `etcd.ring`.
    fn shape(&self, field: &Spanned<String>) -> Result<Shape, BadSchedule> {
        let text = field.get_ref();
        let (role, name) = match text.split_once('.') {
            Some((role, name)) => (self.roles.get_or_all(role, Kind::Partition), name),
            None => (None, text.as_str()),
        };
        let shape = self.read::<Shape>(&Spanned::new(field.span(), name.to_owned()))?;
        let role = role.unwrap_or_else(|| self.roles.role_for(Kind::Partition, None));
        // Count a single-node role as two nodes if there are other roles, because its node can still be cut
        // off from them.
        let there = role.nodes().len().max(self.nodes.len().min(2));
        let min = shape.min_nodes();
        if there < min {
            return Err(
                self.error(&field.span(), format!("`{shape}` needs {min} nodes, but there are {there}"))
            );
        }
        Ok(shape)
    }

    pub(super) fn packets(&self, spanned: &Spanned<Entry>) -> Result<Aim, BadSchedule> {
        let entry = spanned.get_ref();
        let missing = |field| self.missing(spanned, Kind::Packets, field);
        let conditions = self.conditions(entry.conditions.as_ref().ok_or_else(|| missing("conditions"))?)?;
        let links = entry.links.as_ref().ok_or_else(|| missing("links"))?;
        let place = links.span();
        Ok(match links.get_ref() {
            RoleOrList::List(names) => {
                Aim::Exactly(Fault::Packets { links: self.links(names, &place)?, conditions })
            }
            RoleOrList::Role(_) if self.nodes.len() < 2 => {
                return Err(self.error(&place, "a single node has no links"));
            }
            // `Route::All` is a placeholder. `Target::apply` later narrows the step to the named role or
            // links.
            RoleOrList::Role(name) if self.is_target(name) => Aim::Packets { route: Route::All, conditions },
            RoleOrList::Role(role) => {
                let route = role.parse::<Route>().map_err(|error| self.error(&place, error.to_string()))?;
                Aim::Packets { route, conditions }
            }
        })
    }

    fn blocks(&self, field: &Spanned<Vec<Vec<String>>>) -> Result<Grudge, BadSchedule> {
        let place = field.span();
        let blocks = field.get_ref().iter().map(|block| self.known(block, &place));
        let blocks = blocks.collect::<Result<Vec<Nodes>, _>>()?;
        let named: usize = blocks.iter().map(Nodes::len).sum();
        let grudge = Grudge::Blocks(blocks);
        if grudge.nodes().len() < named {
            return Err(self.error(&place, "a node is in two blocks"));
        }
        if grudge.links().is_empty() {
            return Err(self.error(&place, "these blocks do not cut any link"));
        }
        Ok(grudge)
    }

    fn links(&self, names: &[String], place: &Range<usize>) -> Result<BTreeSet<Link>, BadSchedule> {
        let mut links = BTreeSet::new();
        for name in names {
            links.extend(self.roles.links_named(name).map_err(|error| self.error(place, error.to_string()))?);
        }
        if links.is_empty() {
            return Err(self.error(place, "the list of links is empty"));
        }
        Ok(links)
    }

    /// Parses the `nodes` field, which is required.
    pub(super) fn who(&self, spanned: &Spanned<Entry>, kind: Kind) -> Result<Who, BadSchedule> {
        let field = spanned.get_ref().nodes.as_ref().ok_or_else(|| self.missing(spanned, kind, "nodes"))?;
        self.who_of(field)
    }

    fn who_of(&self, field: &Spanned<RoleOrList>) -> Result<Who, BadSchedule> {
        match field.get_ref() {
            RoleOrList::List(names) if names.is_empty() => {
                Err(self.error(&field.span(), "the list of nodes is empty"))
            }
            RoleOrList::List(names) => match self.known(names, &field.span())? {
                nodes if nodes.contains(&NodeId::CLIENTS) => {
                    Err(self.error(&field.span(), "only `partition` and `packets` can target the clients"))
                }
                nodes => Ok(Who::These(nodes)),
            },
            // `Who::One` is a placeholder. `Reader::step` handles role names and `previous` separately.
            RoleOrList::Role(name) if self.is_target(name) || name == super::PREVIOUS => Ok(Who::One),
            RoleOrList::Role(role) => {
                let found = Who::ROLES.into_iter().find(|who| who.to_string() == *role);
                found.ok_or_else(|| {
                    let known = itertools::join(Who::ROLES, ", ");
                    let problem = format!("unknown role `{role}`; known: {known}, or a list of nodes");
                    self.error(&field.span(), problem)
                })
            }
        }
    }

    fn known(&self, names: &[String], place: &Range<usize>) -> Result<Nodes, BadSchedule> {
        let mut nodes = Nodes::new();
        for name in names {
            nodes.extend(self.roles.nodes_named(name).map_err(|error| self.error(place, error.to_string()))?);
        }
        Ok(nodes)
    }

    /// Parses the target that a step's `nodes`, `links` or `shape` field gives by role, such as `db.leader`
    /// or `app->db`. Returns `None` if the step has no such target.
    pub(super) fn target(&self, entry: &Spanned<Entry>, kind: Kind) -> Result<Option<Target>, BadSchedule> {
        let Entry { nodes, links, shape, .. } = entry.get_ref();
        if let Some(shape) = shape
            && let Some((role, _)) = shape.get_ref().split_once('.')
        {
            return self.parse_target(role, kind, &shape.span());
        }
        let Some(field) = nodes.as_ref().or(links.as_ref()) else { return Ok(None) };
        let RoleOrList::Role(name) = field.get_ref() else { return Ok(None) };
        if self.is_target(name) {
            // A role by itself means all of its nodes, as it does in a list.
            let is_role = self.roles.is_role(name);
            let name = if is_role { format!("{name}.all") } else { name.clone() };
            return self.parse_target(&name, kind, &field.span());
        }
        if kind == Kind::Partition && nodes.is_some() {
            let name = format!("{}.{name}", self.roles.role_for(kind, None).name());
            return self.parse_target(&name, kind, &field.span());
        }
        Ok(None)
    }

    /// Parses the target of a step whose fault is not generic. The target defaults to that of the definition.
    pub(super) fn defined_target(
        &self,
        entry: &Spanned<Entry>,
        fault: &Definition,
    ) -> Result<Target, BadSchedule> {
        self.check_fields(entry, fault.node_fault.name(), Field::for_kind(fault.node_fault.kind()))?;
        let Some(field) = &entry.get_ref().nodes else { return Ok(fault.target()) };
        let name = match field.get_ref() {
            RoleOrList::List(_) => return Ok(Target::Role(fault.role.clone(), Some(self.who_of(field)?))),
            RoleOrList::Role(name) if self.roles.is_role(name) => format!("{name}.all"),
            RoleOrList::Role(name) => name.clone(),
        };
        let aimed = fault.aimed_at(&name, self.roles);
        aimed.map(|aimed| aimed.target()).map_err(|error| self.error(&field.span(), error.to_string()))
    }

    /// True if `name` refers to a role or to links, as opposed to a bare selector such as "leader" or "all".
    fn is_target(&self, name: &str) -> bool {
        name.contains(['.', '→']) || name.contains("->") || self.roles.is_role(name)
    }

    fn parse_target(
        &self,
        name: &str,
        kind: Kind,
        place: &Range<usize>,
    ) -> Result<Option<Target>, BadSchedule> {
        Target::parse(name, kind, self.roles).map(Some).map_err(|error| self.error(place, error.to_string()))
    }
}
