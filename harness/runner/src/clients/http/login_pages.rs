//! Recognizes a redirect to the login page, which means that a login has expired.
//!
//! Unless the system file names the page, a client learns it from its own login. The login page is any path
//! that the login posts to, or that it visits before its last post. For example, a login that fetches
//! `/session/new`, posts to `/session` and then fetches `/settings` has the first two as its pages.

use std::collections::BTreeSet;

use http::Method;
use itertools::Itertools as _;
use percent_encoding::percent_decode_str;

/// The path and the query of a URL. The host is ignored, since a service often redirects to its public name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Target {
    /// The decoded segments of the path, without empty ones.
    segments: Vec<String>,
    parameters: BTreeSet<String>,
}

impl Target {
    /// Parses a path with an optional query.
    pub(super) fn new(path: &str) -> Target {
        Target::resolve("/", path)
    }

    /// Resolves a `Location` against the path and query of its request (RFC 3986, section 5.2).
    pub(super) fn resolve(base: &str, reference: &str) -> Target {
        let reference = reference.trim().split('#').next().unwrap_or_default();
        let (path, query) = reference.split_once('?').unwrap_or((reference, ""));
        let (base_path, base_query) = base.split_once('?').unwrap_or((base, ""));
        let query = if reference.is_empty() { base_query } else { query };

        let path = match path.split_once("//") {
            Some((scheme, rest)) if scheme.is_empty() || (scheme.ends_with(':') && !scheme.contains('/')) => {
                rest.split_once('/').unwrap_or_default().1.to_owned()
            }
            _ if path.starts_with('/') => path.to_owned(),
            _ if path.is_empty() => base_path.to_owned(),
            _ => format!("{}/{path}", base_path.rsplit_once('/').unwrap_or_default().0),
        };

        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let mut segments = Vec::new();
        for segment in path.split('/') {
            // Ignore path parameters, such as the `;jsessionid=…` that servlet containers append.
            match segment.split(';').next().unwrap_or_default() {
                "" | "." => {}
                ".." => drop(segments.pop()),
                name => segments.push(decode(name)),
            }
        }
        Target {
            segments,
            parameters: query.split('&').filter(|pair| !pair.is_empty()).map(decode).collect(),
        }
    }

    fn without_query(&self) -> Target {
        Target { segments: self.segments.clone(), parameters: BTreeSet::new() }
    }

    /// True if this URL has the same path as `page`, and includes all of `page`'s query parameters.
    pub(super) fn is_at(&self, page: &Target) -> bool {
        self.segments == page.segments && self.parameters.is_superset(&page.parameters)
    }
}

/// A successful request, and the target of its redirect, if any.
pub(super) struct Visit {
    pub(super) method: Method,
    pub(super) target: Target,
    pub(super) redirect: Option<Target>,
}

/// Infers the service's login pages from the requests of a successful login.
pub(super) fn login_pages(visits: &[Visit]) -> Vec<Target> {
    let last_post = visits.iter().rposition(|visit| !visit.method.is_safe());
    let (before, after) = visits.split_at(last_post.unwrap_or(visits.len()));

    // Exclude the pages that the login finally redirects to. For example, a login may fetch the home page for
    // a cookie and also end there, but then successful ops may redirect there too.
    let landing_pages = after.iter().filter_map(|visit| visit.redirect.as_ref());
    let landing_pages = landing_pages.map(Target::without_query).collect_vec();
    let visited = before.iter().flat_map(|visit| visit.redirect.iter().chain([&visit.target]));
    let visited = visited.map(Target::without_query).filter(|page| !landing_pages.contains(page));

    let posted = visits.iter().filter(|visit| !visit.method.is_safe());
    posted.map(|visit| visit.target.without_query()).chain(visited).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_is_resolved_against_its_request() {
        for (reference, expected) in [
            ("new", "/shop/orders/new"),
            ("../sign%2Din/?next=http://a/b#top", "/shop/sign-in?next=http://a/b"),
            ("https://shop.example/in;jsessionid=1", "/in"),
            ("//shop.example", "/"),
            ("?expired", "/shop/orders/7?expired"),
            ("", "/shop/orders/7?x=1"),
        ] {
            assert_eq!(
                Target::resolve("/shop/orders/7?x=1", reference),
                Target::new(expected),
                "{reference}"
            );
        }
    }

    #[test]
    fn pages_after_the_login_are_not_login_pages() {
        let visit = |method, path, redirect: Option<&str>| Visit {
            method,
            target: Target::new(path),
            redirect: redirect.map(Target::new),
        };
        let visits = [
            visit(Method::GET, "/", None),
            visit(Method::GET, "/account", Some("/form?next=/account")),
            visit(Method::POST, "/check?remember=1", Some("/?welcome")),
            visit(Method::GET, "/settings", None),
        ];
        assert_eq!(login_pages(&visits), ["/check", "/form", "/account"].map(Target::new));
    }
}
