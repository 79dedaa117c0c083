//! Helpers to parse schedules: errors with line numbers, nodes and links.

use std::collections::BTreeSet;
use std::ops::Range;
use std::str::FromStr;

use strum::{IntoStaticStr, VariantArray};

use serde::Deserialize;
use toml::Spanned;

use super::{BadSchedule, Entry};
use crate::aim::route::Route;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge, Sever};
use crate::ids::{Link, NodeId, Nodes, list};

/// A role, or a list of names.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a role such as \"leader\" or a list such as [\"n1\"]")]
pub(super) enum RoleOrList {
    Role(String),
    List(Vec<String>),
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
}

impl Field {
    const ALL: [Field; 8] = *Field::VARIANTS.as_array().unwrap();

    fn name(self) -> &'static str {
        self.into()
    }

    /// The position of the field, if it is present.
    fn place(self, entry: &Entry) -> Option<Range<usize>> {
        match self {
            Field::Shape => entry.shape.as_ref().map(Spanned::span),
            Field::Blocks => entry.blocks.as_ref().map(Spanned::span),
            Field::Links => entry.links.as_ref().map(Spanned::span),
            Field::Sever => entry.sever.as_ref().map(Spanned::span),
            Field::Conditions => entry.conditions.as_ref().map(Spanned::span),
            Field::Nodes => entry.nodes.as_ref().map(Spanned::span),
            Field::Skew => entry.skew.as_ref().map(Spanned::span),
            Field::Pace => entry.pace.as_ref().map(Spanned::span),
        }
    }
}

pub(super) struct Reader<'a> {
    pub(super) text: &'a str,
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

    /// Refuses fields of other faults.
    pub(super) fn check_fields(
        &self,
        entry: &Spanned<Entry>,
        kind: Kind,
        fields: &[Field],
    ) -> Result<(), BadSchedule> {
        let others = Field::ALL.into_iter().filter(|field| !fields.contains(field));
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

    pub(super) fn partition(&self, spanned: &Spanned<Entry>) -> Result<Aim, BadSchedule> {
        let entry = spanned.get_ref();
        let sever = match &entry.sever {
            None => Sever::Hold,
            Some(field) => match field.get_ref().as_str() {
                "hold" => Sever::Hold,
                "cut" => Sever::Cut,
                other => {
                    return Err(self.error(
                        &field.span(),
                        format!("unknown value `{other}` for `sever`; known: hold, cut"),
                    ));
                }
            },
        };
        let grudge = match (&entry.shape, &entry.blocks, &entry.links) {
            (Some(shape), None, None) => {
                let place = shape.span();
                let shape = self.read::<Shape>(shape)?;
                if self.nodes.len() < shape.least() {
                    let (least, there) = (shape.least(), self.nodes.len());
                    return Err(
                        self.error(&place, format!("`{shape}` needs {least} nodes, but there are {there}"))
                    );
                }
                return Ok(Aim::Partition { shape, sever });
            }
            (None, Some(blocks), None) => self.blocks(blocks)?,
            (None, None, Some(links)) => match links.get_ref() {
                RoleOrList::List(names) => Grudge::Links(self.links(names, &links.span())?),
                RoleOrList::Role(_) => {
                    let problem =
                        "the `links` of a partition are a list such as [\"n1→n2\"]; for a role, set `shape`";
                    return Err(self.error(&links.span(), problem));
                }
            },
            _ => {
                let problem = "a partition needs exactly one of `shape`, `blocks` and `links`";
                return Err(self.error(&spanned.span(), problem));
            }
        };
        Ok(Aim::Exactly(Fault::Partition { grudge, sever }))
    }

    pub(super) fn packets(&self, spanned: &Spanned<Entry>) -> Result<Aim, BadSchedule> {
        let entry = spanned.get_ref();
        let missing = |field| self.missing(spanned, Kind::Packets, field);
        let weather = self.conditions(entry.conditions.as_ref().ok_or_else(|| missing("conditions"))?)?;
        let links = entry.links.as_ref().ok_or_else(|| missing("links"))?;
        let place = links.span();
        Ok(match links.get_ref() {
            RoleOrList::List(names) => {
                Aim::Exactly(Fault::Packets { links: self.links(names, &place)?, weather })
            }
            RoleOrList::Role(_) if self.nodes.len() < 2 => {
                return Err(self.error(&place, "a single node has no links"));
            }
            RoleOrList::Role(role) => {
                let route = role.parse::<Route>().map_err(|error| self.error(&place, error.to_string()))?;
                Aim::Packets { route, weather }
            }
        })
    }

    fn blocks(&self, field: &Spanned<Vec<Vec<String>>>) -> Result<Grudge, BadSchedule> {
        let place = field.span();
        let blocks = field.get_ref().iter().map(|block| self.known(block, &place));
        let blocks = blocks.collect::<Result<Vec<Nodes>, _>>()?;
        let named: usize = field.get_ref().iter().map(Vec::len).sum();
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
        let links = names.iter().map(|text| text.parse::<Link>()).collect::<Result<BTreeSet<Link>, _>>();
        let links = links.map_err(|error| self.error(place, error.to_string()))?;
        if links.is_empty() {
            return Err(self.error(place, "the list of links is empty"));
        }
        self.present(&links.iter().flat_map(|link| [link.from, link.to]).collect(), place)?;
        Ok(links)
    }

    /// The nodes that a fault is aimed at.
    pub(super) fn who(&self, spanned: &Spanned<Entry>, kind: Kind) -> Result<Who, BadSchedule> {
        let Some(field) = &spanned.get_ref().nodes else {
            return Err(self.missing(spanned, kind, "nodes"));
        };
        match field.get_ref() {
            RoleOrList::List(names) if names.is_empty() => {
                Err(self.error(&field.span(), "the list of nodes is empty"))
            }
            RoleOrList::List(names) => match self.known(names, &field.span())? {
                nodes if nodes.contains(&NodeId::CLIENTS) => {
                    Err(self.error(&field.span(), "only `partition` and `packets` can name the clients"))
                }
                nodes => Ok(Who::These(nodes)),
            },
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
        let nodes = names.iter().map(|name| name.parse::<NodeId>()).collect::<Result<Nodes, _>>();
        let nodes = nodes.map_err(|error| self.error(place, error.to_string()))?;
        self.present(&nodes, place)?;
        Ok(nodes)
    }

    fn present(&self, nodes: &Nodes, place: &Range<usize>) -> Result<(), BadSchedule> {
        match nodes.difference(self.nodes).find(|node| **node != NodeId::CLIENTS) {
            None => Ok(()),
            Some(unknown) => {
                Err(self.error(place, format!("there is no {unknown}; the nodes are {}", list(self.nodes))))
            }
        }
    }
}
