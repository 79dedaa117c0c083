//! Errors in ACL user definitions. They identify a rule by its position and never quote it, because a
//! mistyped rule may be a password.

use std::io;
use std::path::PathBuf;

use super::MAX_USERS;
use super::file::MAX_FILE_BYTES;
use super::user::{MAX_NAME_BYTES, MAX_SELECTORS};

/// An error in one rule, such as `+get` or `~cart:*`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RuleError {
    #[error("unknown rule; a password starts with `>`, a key pattern with `~` and a channel with `&`")]
    Unknown,
    #[error("unknown command")]
    UnknownCommand,
    #[error("unknown category; `ACL CAT` lists the categories")]
    UnknownCategory,
    #[error("this server does not support `{0}`; remove the rule")]
    UnsupportedCommand(&'static str),
    #[error("`{0}` has no subcommands, and rules for a command's first argument are not supported")]
    FirstArgument(&'static str),
    #[error("a key pattern starts with `~`, `%R~`, `%W~` or `%RW~`")]
    KeyPermissions,
    #[error("a pattern can't contain spaces; use `?` instead")]
    SpaceInPattern,
    #[error("an earlier rule already allows all keys; remove it, or put `resetkeys` before this rule")]
    AfterAllKeys,
    #[error(
        "an earlier rule already allows all channels; remove it, or put `resetchannels` before this rule"
    )]
    AfterAllChannels,
    #[error("a password hash must have 64 lowercase hexadecimal digits, and a comment needs its own line")]
    InvalidHash,
    #[error("the password is empty; use `nopass` for a user without a password")]
    EmptyPassword,
    #[error("the user does not have the password that this rule removes")]
    NoSuchPassword,
    #[error("the closing parenthesis is missing")]
    UnclosedSelector,
    #[error("a user can have at most {MAX_SELECTORS} selectors")]
    TooManySelectors,
}

/// An error in the line that defines a user.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum UserError {
    #[error("expected `user NAME RULE...`")]
    Syntax,
    #[error("a user name must have 1 to {MAX_NAME_BYTES} bytes, without spaces, and can't start with `>`")]
    InvalidName,
    /// An invalid rule. `position` counts the words after the user's name, starting at 1.
    #[error("rule {position}: {source}")]
    Rule { position: usize, source: RuleError },
    #[error("this user is already defined; remove one of the two lines")]
    Duplicate,
    #[error("there can be at most {MAX_USERS} users")]
    TooManyUsers,
    #[error("this line is not UTF-8 (it may be UTF-16); save the file as UTF-8")]
    NotUtf8,
    #[error(
        "this line has a control character, such as a tab; separate rules with spaces, and lines with LF or CRLF"
    )]
    ControlCharacter,
}

/// The reason that the users can't be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error("this server has no ACL file; start it with --aclfile FILE")]
    NoFile,
    #[error("{}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{}: an ACL file must be a regular file of at most {} MiB", .0.display(), MAX_FILE_BYTES >> 20)]
    InvalidFile(PathBuf),
    #[error("{}:{line}: {source}", path.display())]
    Line { path: PathBuf, line: usize, source: UserError },
    #[error("`requirepass` is not a password of the user `default`; remove one of the two settings")]
    TwoPasswords,
    #[error(
        "the ACL file no longer defines the user `default`, which would allow everything without a password; \
         add a line such as `user default off`"
    )]
    DefaultUserRemoved,
    #[error(
        "the restricted user `{0}` has the password that nodes use with each other, and could join the cluster \
         with it; give the user a different password, or set --peer-password-file on all nodes"
    )]
    SharesPeerPassword(String),
}
