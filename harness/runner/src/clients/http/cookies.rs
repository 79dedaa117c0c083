//! The cookies of one client. Their library takes long to build, so it needs the feature `cookies`.

#[cfg(not(feature = "cookies"))]
pub(super) use self::absent::Cookies;
#[cfg(feature = "cookies")]
pub(super) use self::stored::Cookies;

#[cfg(feature = "cookies")]
mod stored {
    use cookie_store::{CookieError, CookieStore, RawCookie};
    use http::header::HOST;
    use itertools::Itertools as _;
    use url::Url;

    use super::super::request::Request;

    /// A cookie may have any bytes, but the store takes strings. So each byte above 127 is stored as the
    /// character at this offset, in a private use area.
    const HIGH_BYTES: u32 = 0xe000;

    #[derive(Default)]
    pub(crate) struct Cookies {
        store: CookieStore,
        /// The URL of the latest request.
        url: Option<Url>,
    }

    impl Cookies {
        /// Returns the header `Cookie` for the next request; empty if there is none.
        pub(crate) fn header_for(&mut self, request: &Request) -> Vec<u8> {
            // A service that is set up for a proxy with TLS marks its cookies as `Secure`.
            let host = request.headers()[HOST].to_str().unwrap_or_default();
            self.url = format!("https://{host}{}", request.uri()).parse().ok();
            let cookies = self.url.iter().flat_map(|url| self.store.get_request_values(url));
            to_bytes(&cookies.map(|(name, value)| format!("{name}={value}")).join("; "))
        }

        /// Stores a header `Set-Cookie` of the response to that request. As in a browser, a malformed cookie
        /// is ignored, and so is a cookie for another domain. For the latter, this returns a hint for the
        /// user.
        pub(crate) fn set(&mut self, header: &[u8]) -> Option<String> {
            let url = self.url.as_ref()?;
            let cookie = RawCookie::parse(to_text(header)).ok()?;
            if !matches!(self.store.insert_raw(&cookie, url), Err(CookieError::DomainMismatch)) {
                return None;
            }
            let domain = cookie.domain()?;
            Some(format!(
                "the cookie `{}` is ignored, because its Domain is {domain} and requests go to {}; to keep it, add \
                 `headers.Host = \"{domain}\"` at the top of the system file",
                cookie.name(),
                url.host_str()?
            ))
        }

        pub(crate) fn get(&self, name: &str) -> Option<Vec<u8>> {
            let cookie = self.store.iter_unexpired().find(|cookie| cookie.name() == name)?;
            Some(to_bytes(cookie.value()))
        }
    }

    fn to_text(bytes: &[u8]) -> String {
        let code = |byte: &u8| u32::from(*byte) + if byte.is_ascii() { 0 } else { HIGH_BYTES };
        bytes.iter().map(code).filter_map(char::from_u32).collect()
    }

    fn to_bytes(text: &str) -> Vec<u8> {
        text.chars().map(|letter| u32::from(letter).to_le_bytes()[0]).collect()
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
        pub(crate) fn header_for(&mut self, _: &Request) -> Vec<u8> {
            Vec::new()
        }

        pub(crate) fn set(&mut self, _: &[u8]) -> Option<String> {
            None
        }

        pub(crate) fn get(&self, _: &str) -> Option<Vec<u8>> {
            None
        }
    }
}
