//! A user, and the rules that define it. A user starts without any access, and its rules apply from left to
//! right.

use std::fmt;

use cache::command::table::Spec;
use sha2::{Digest as _, Sha256};

use super::DEFAULT_USER;
use super::catalog;
use super::error::{RuleError, UserError};
use super::selector::{Access, Denied, Selector};

/// The length of a password hash in hexadecimal.
pub(crate) const HASH_DIGITS: usize = 64;
pub(super) const MAX_NAME_BYTES: usize = 256;
/// The maximum number of parenthesized selectors per user. A request may have to be checked against all of
/// them.
pub(super) const MAX_SELECTORS: usize = 32;

/// The SHA-256 hash of a password, as in Redis. Comparisons needn't take constant time, because learning part
/// of a hash doesn't help to guess the password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Password(pub(crate) [u8; HASH_DIGITS / 2]);

impl Password {
    pub(crate) fn new(plaintext: impl AsRef<[u8]>) -> Password {
        Password(Sha256::digest(plaintext).into())
    }

    fn from_hex(digits: &str) -> Result<Password, RuleError> {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if digits.len() != HASH_DIGITS || !digits.bytes().all(is_digit) {
            return Err(RuleError::InvalidHash);
        }
        let byte = |index: usize| u8::from_str_radix(&digits[2 * index..][..2], 16);
        Ok(Password(std::array::from_fn(|index| byte(index).expect("the digits were checked"))))
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct User {
    name: String,
    is_enabled: bool,
    /// `None` for `nopass`, which accepts any password. An empty list accepts none.
    passwords: Option<Vec<Password>>,
    /// The user's main permissions, from the rules that aren't in a parenthesized selector.
    root: Selector,
    selectors: Vec<Selector>,
}

impl User {
    fn new(name: &str) -> User {
        User {
            name: name.to_owned(),
            is_enabled: false,
            passwords: Some(Vec::new()),
            root: Selector::default(),
            selectors: Vec::new(),
        }
    }

    /// Returns the unrestricted `default` user, for a configuration that doesn't define that user.
    pub(super) fn implicit_default(requirepass: Option<Password>) -> User {
        let user =
            User::parse(&[DEFAULT_USER, "on", "nopass", "~*", "&*", "+@all"]).expect("the rules are valid");
        requirepass.map_or_else(|| user.clone(), |password| user.with_password(password))
    }

    /// Returns a copy of this user that has only this password.
    pub(super) fn with_password(&self, password: Password) -> User {
        User { passwords: Some(vec![password]), ..self.clone() }
    }

    /// Parses a user's name, followed by its rules.
    pub(super) fn parse(words: &[impl AsRef<str>]) -> Result<User, UserError> {
        let mut words = words.iter().map(AsRef::as_ref);
        let name = words.next().ok_or(UserError::Syntax)?;
        // Reject a name that starts with `>`. It is probably a password after a forgotten name, and names
        // appear in logs and replies.
        let has_invalid_character = name.contains(|c: char| c.is_whitespace() || c.is_control());
        if name.is_empty() || name.len() > MAX_NAME_BYTES || has_invalid_character || name.starts_with('>') {
            return Err(UserError::InvalidName);
        }

        let mut user = User::new(name);
        let mut rules = (1..).zip(words);
        while let Some((position, rule)) = rules.next() {
            if let Some(first) = rule.strip_prefix('(') {
                let selector = parse_selector((position, first), &mut rules)?;
                if user.selectors.len() == MAX_SELECTORS {
                    return Err(UserError::Rule { position, source: RuleError::TooManySelectors });
                }
                user.selectors.push(selector);
            } else {
                user.apply(rule).map_err(|source| UserError::Rule { position, source })?;
            }
        }
        Ok(user)
    }

    fn apply(&mut self, rule: &str) -> Result<(), RuleError> {
        match rule.split_at_checked(1) {
            Some((">", "")) => return Err(RuleError::EmptyPassword),
            Some((">", plaintext)) => self.add_password(Password::new(plaintext)),
            // Reject the hash of the empty string, which a setup script produces if its password file is
            // missing.
            Some(("#", digits)) if Password::from_hex(digits)? == Password::new("") => {
                return Err(RuleError::EmptyPassword);
            }
            Some(("#", digits)) => self.add_password(Password::from_hex(digits)?),
            Some(("<", plaintext)) => self.remove_password(Password::new(plaintext))?,
            Some(("!", digits)) => self.remove_password(Password::from_hex(digits)?)?,
            _ => match &rule.to_ascii_lowercase()[..] {
                "on" => self.is_enabled = true,
                "off" => self.is_enabled = false,
                "nopass" => self.passwords = None,
                "resetpass" => self.passwords = Some(Vec::new()),
                "clearselectors" => self.selectors.clear(),
                "reset" => *self = User::new(&self.name),
                // Redis writes these rules into its files. They only affect `RESTORE`, which this server
                // doesn't have.
                "sanitize-payload" | "skip-sanitize-payload" => {}
                _ => self.root.apply(rule)?,
            },
        }
        Ok(())
    }

    fn add_password(&mut self, password: Password) {
        if !self.has_password(password) {
            self.passwords.get_or_insert_default().push(password);
        }
    }

    fn remove_password(&mut self, password: Password) -> Result<(), RuleError> {
        if !self.has_password(password) {
            return Err(RuleError::NoSuchPassword);
        }
        self.passwords.get_or_insert_default().retain(|known| *known != password);
        Ok(())
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the user's password hashes. The list is empty for a `nopass` user.
    pub(crate) fn passwords(&self) -> &[Password] {
        self.passwords.as_deref().unwrap_or_default()
    }

    pub(super) fn has_password(&self, password: Password) -> bool {
        self.passwords().contains(&password)
    }

    /// True if a client can log in with this password, or without one for `None`.
    pub(crate) fn accepts(&self, password: Option<Password>) -> bool {
        let is_correct = self.passwords.is_none() || password.is_some_and(|given| self.has_password(given));
        self.is_enabled && is_correct
    }

    /// True if the user's main permissions, without its parenthesized selectors, allow all commands, keys and
    /// channels.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.root.allows_everything()
    }

    pub(super) fn has_same_permissions(&self, other: &User) -> bool {
        self.root == other.root && self.selectors == other.selectors
    }

    /// Checks that this user may run a request. The caller must have validated the number of arguments.
    pub(crate) fn check(&self, spec: &Spec, words: &[&[u8]]) -> Result<(), Denied> {
        let command = catalog::find(spec, words).ok_or(Denied::UnknownSubcommand)?;
        let Err(mut denied) = self.root.check(command, spec, words) else { return Ok(()) };
        for selector in &self.selectors {
            match selector.check(command, spec, words) {
                Ok(()) => return Ok(()),
                // Report the selector that came closest to allowing the request, as Redis does.
                Err(reason) => denied = denied.max(reason),
            }
        }
        Err(denied)
    }

    pub(super) fn may_read(&self, key: &[u8]) -> bool {
        self.all_selectors().any(|selector| selector.allows_key(key, Access::Read))
    }

    pub(super) fn may_use_channel(&self, channel: &[u8]) -> bool {
        self.all_selectors().any(|selector| selector.allows_channel(channel))
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }
}

/// Parses a selector such as `(+get ~a:*)`. `first` is the position and text of its first word, without the
/// `(`.
fn parse_selector<'a>(
    first: (usize, &'a str),
    rest: &mut impl Iterator<Item = (usize, &'a str)>,
) -> Result<Selector, UserError> {
    let mut selector = Selector::default();
    for (position, word) in std::iter::once(first).chain(rest) {
        let last = word.strip_suffix(')');
        // Split the word, because a quoted word in a configuration file can hold several rules, as in
        // `"(+get ~a:*)"`.
        for rule in last.unwrap_or(word).split_ascii_whitespace() {
            selector.apply(rule).map_err(|source| UserError::Rule { position, source })?;
        }
        if last.is_some() {
            return Ok(selector);
        }
    }
    Err(UserError::Rule { position: first.0, source: RuleError::UnclosedSelector })
}

/// Formats the user as a line of an ACL file, with hashes instead of passwords.
impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "user {} {}", self.name, if self.is_enabled { "on" } else { "off" })?;
        if self.passwords.is_none() {
            f.write_str(" nopass")?;
        }
        for Password(hash) in self.passwords() {
            f.write_str(" #")?;
            hash.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        }
        write!(f, " {}", self.root)?;
        self.selectors.iter().try_for_each(|selector| write!(f, " ({selector})"))
    }
}
