//! Selectors for the links that a `packets` fault affects.

use std::collections::BTreeSet;
use std::str::FromStr;

use strum::{Display, IntoStaticStr, VariantArray};

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::IteratorRandom as _;

use crate::aim::shape::Impossible;
use crate::ids::{Link, NodeId, Nodes};

/// A rule that selects links, such as all links of the current leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Route {
    /// All links.
    All,
    /// All links to and from the current leader.
    Leader,
    /// All links to and from one random node.
    OneNode,
    /// One random link, in one direction.
    OneLink,
}

impl Route {
    /// All routes.
    pub(crate) const ALL: [Route; 4] = *Route::VARIANTS.as_array().unwrap();

    /// The name used in schedules.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Selects the target links, given the current nodes and leader.
    pub(crate) fn links(
        self,
        nodes: &Nodes,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<BTreeSet<Link>, Impossible> {
        let all = nodes.iter().copied().permutations(2).map(|pair| Link::new(pair[0], pair[1]));
        let of =
            |node: NodeId| all.clone().filter(move |link| link.from == node || link.to == node).collect();
        if nodes.len() < 2 {
            return Err(Impossible::NoLinks);
        }
        Ok(match self {
            Route::All => all.collect(),
            Route::Leader => {
                let leader = leader.filter(|leader| nodes.contains(leader));
                of(leader.ok_or(Impossible::NoLeader)?)
            }
            Route::OneNode => of(*nodes.iter().choose(rng).expect("there are two nodes or more")),
            Route::OneLink => all.choose(rng).into_iter().collect(),
        })
    }
}

/// There is no route with this name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown links `{0}`; known: {known}, or a list of links", known = itertools::join(Route::ALL, ", "))]
pub struct UnknownRoute(String);

impl FromStr for Route {
    type Err = UnknownRoute;

    fn from_str(text: &str) -> Result<Route, UnknownRoute> {
        let found = Route::ALL.into_iter().find(|route| route.name() == text);
        found.ok_or_else(|| UnknownRoute(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::ids::cluster;

    #[test]
    fn route_has_its_number_of_links() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut links = |route: Route| route.links(&cluster(4), Some(NodeId(2)), &mut rng).unwrap();
        assert_eq!(links(Route::All).len(), 12);
        assert_eq!(links(Route::OneLink).len(), 1);
        assert_eq!(links(Route::OneNode).len(), 6);
        let leaders = links(Route::Leader);
        assert_eq!(leaders.len(), 6);
        assert!(leaders.iter().all(|link| link.from == NodeId(2) || link.to == NodeId(2)));
    }

    #[test]
    fn route_without_leader_or_links_is_an_error() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let message = |route: Route, count, rng: &mut ChaCha8Rng| {
            route.links(&cluster(count), None, rng).unwrap_err().to_string()
        };
        assert_eq!(message(Route::Leader, 3, &mut rng), "no leader is known");
        assert_eq!(message(Route::All, 1, &mut rng), "a single node has no links");
        assert!("some".parse::<Route>().unwrap_err().to_string().contains("one-link, or a list"));
    }
}
