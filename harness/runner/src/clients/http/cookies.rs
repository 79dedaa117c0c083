//! A client's cookie jar. It is behind the `cookies` feature, because `cookie_store` is slow to compile.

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

    /// The start of a Unicode private use area. Cookies may contain any bytes but the store takes strings, so
    /// a byte `b` above 127 is stored as the character `HIGH_BYTES + b`.
    const HIGH_BYTES: u32 = 0xe000;

    #[derive(Default)]
    pub(crate) struct Cookies {
        store: CookieStore,
        /// The URL of the latest request.
        url: Option<Url>,
    }

    impl Cookies {
        /// Returns the value of the `Cookie` header for this request, which is empty if no cookie applies.
        pub(crate) fn header_for(&mut self, request: &Request) -> Vec<u8> {
            // Always use an `https` URL, so that `Secure` cookies are sent too. A service that normally runs
            // behind a TLS proxy sets such cookies even over plain HTTP.
            let host = request.headers()[HOST].to_str().unwrap_or_default();
            self.url = format!("https://{host}{}", request.uri()).parse().ok();
            let cookies = self.url.iter().flat_map(|url| self.store.get_request_values(url));
            to_bytes(&cookies.map(|(name, value)| format!("{name}={value}")).join("; "))
        }

        /// Stores a `Set-Cookie` header from the response to the latest request. Like a browser, ignores
        /// malformed cookies and cookies for other domains. Returns a hint for the user if the domain is
        /// wrong.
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

/// A no-op cookie jar for builds without the `cookies` feature. Such builds reject runs that need cookies.
#[cfg(not(feature = "cookies"))]
#[expect(clippy::unused_self, reason = "the methods must match the real cookie jar")]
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
