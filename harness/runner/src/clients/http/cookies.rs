//! The cookies of one client. Their library takes long to build, so it needs the feature `cookies`.

#[cfg(not(feature = "cookies"))]
pub(super) use self::absent::Cookies;
#[cfg(feature = "cookies")]
pub(super) use self::stored::Cookies;

#[cfg(feature = "cookies")]
mod stored {
    use cookie_store::CookieStore;
    use http::header::HOST;
    use itertools::Itertools as _;
    use url::Url;

    use super::super::request::Request;

    #[derive(Default)]
    pub(crate) struct Cookies {
        store: CookieStore,
        /// That of the latest request.
        url: Option<Url>,
    }

    impl Cookies {
        /// The header `Cookie` for the next request; empty if there is none.
        pub(crate) fn header_for(&mut self, request: &Request) -> String {
            // A service that is set up for a proxy with TLS marks its cookies as `Secure`.
            let host = request.headers()[HOST].to_str().unwrap_or_default();
            self.url = format!("https://{host}{}", request.uri()).parse().ok();
            let cookies = self.url.iter().flat_map(|url| self.store.get_request_values(url));
            cookies.map(|(name, value)| format!("{name}={value}")).join("; ")
        }

        /// Takes a header `Set-Cookie` of the response to that request. As in a browser, a malformed one is ignored.
        pub(crate) fn set(&mut self, header: &str) {
            if let Some(url) = &self.url {
                drop(self.store.parse(header, url));
            }
        }

        pub(crate) fn get(&self, name: &str) -> Option<&str> {
            self.store.iter_unexpired().find(|cookie| cookie.name() == name).map(|cookie| cookie.value())
        }
    }
}

/// A run that needs cookies does not begin with this one.
#[cfg(not(feature = "cookies"))]
#[expect(clippy::unused_self, reason = "it stands for a type with state")]
mod absent {
    use super::super::request::Request;

    #[derive(Default)]
    pub(crate) struct Cookies {}

    impl Cookies {
        pub(crate) fn header_for(&mut self, _: &Request) -> String {
            String::new()
        }

        pub(crate) fn set(&mut self, _: &str) {}

        pub(crate) fn get(&self, _: &str) -> Option<&str> {
            None
        }
    }
}
