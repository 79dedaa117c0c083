//! The errors for a rejected URL. They never include text from the URL, because any part of a malformed URL
//! could be the password.

use std::io;
use std::path::PathBuf;

/// Why a URL cannot be used. The message is safe to print.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct UrlError(#[from] Problem);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    // Errors in the value of `--system`.
    #[error("this URL cannot be used: {0}")]
    Unusable(Box<UrlError>),
    #[error("the system is neither an existing file nor a URL such as postgres://USER@HOST/DATABASE")]
    NeitherFileNorUrl,

    // Syntax errors.
    #[error("expected a URL such as postgres://USER@HOST/DATABASE")]
    NotAUrl,
    #[error("its scheme is unknown (known: {known})")]
    UnknownScheme { known: String },
    #[error("it is ambiguous; write `@` as %40 and `/` as %2F, except where they are delimiters")]
    Ambiguous,
    #[error("a percent escape is not valid text; write `%` as %25")]
    BadEscape,
    #[error("{scheme}:// does not take a user")]
    UnexpectedUser { scheme: &'static str },
    #[error("{scheme}:// does not take a path")]
    UnexpectedPath { scheme: &'static str },
    #[error("the Redis database must be a number")]
    RedisDatabase,
    #[error("a password appears in the wrong part; parameters start with `?`, and are separated by `&`")]
    StrayPassword,
    #[error(
        "don't escape the colon before a password, and pass a user name that contains a colon as `?user=`"
    )]
    ColonInUser,
    #[error("a space follows the password; remove it, or write it as %20")]
    SpaceAfterPassword,
    #[error("it must name a user")]
    NoUser,

    // Errors in hosts, ports and sockets.
    #[error("the client `{protocol}` does not support external clusters")]
    NoScheme { protocol: String },
    #[error("a list can contain only HOST:PORT; for other settings, use one URL with all hosts")]
    UrlInList,
    #[error("one of the hosts is not an address such as db.example:5432")]
    NotAnAddress,
    #[error("a port in the URL or the environment is not between 1 and 65535")]
    BadPort,
    #[error("at most {max} addresses are supported")]
    TooManyHosts { max: usize },
    #[error("there are {ports} ports for {hosts} hosts")]
    PortCount { ports: usize, hosts: usize },
    #[error("`hostaddr` or PGHOSTADDR differs from the host; give only one of them")]
    HostAddressDiffers,
    #[error("a socket needs its full path, as in unix:///run/redis.sock")]
    RelativeSocket,
    #[error("a socket needs its path, and no host other than localhost")]
    NoSocket,
    #[error("a Unix socket cannot be mixed with TCP or TLS")]
    MixedSockets,

    // Errors in parameters, environment variables and option files.
    #[error("its parameter number {number} is unknown; did you mean `{meant}=`?")]
    MisspeltParameter { number: usize, meant: String },
    #[error("its parameter number {number} is unknown; in a password, write `&` as %26")]
    UnknownParameter { number: usize },
    #[error("the parameter `{name}` contradicts an earlier part")]
    Contradiction { name: &'static str },
    #[error("the parameter `{name}` {why}")]
    Parameter { name: &'static str, why: BadValue },
    #[error("the variable {name} {why}")]
    Variable { name: &'static str, why: BadValue },
    #[error("the option `{name}` in {} {why}", file.display())]
    FileOption { name: &'static str, file: PathBuf, why: BadValue },
    #[error("{}: {why}", file.display())]
    UnreadableFile { file: PathBuf, why: io::Error },
    #[error("an option file includes the directory {}, which can't be read: {why}", directory.display())]
    UnreadableIncludeDirectory { directory: PathBuf, why: io::Error },
    #[error("{}:{line}: {why}", file.display())]
    FileLine { file: PathBuf, line: usize, why: LineError },
    #[error("{}: option files include each other more than {max} times", file.display())]
    IncludeDepth { file: PathBuf, max: usize },
    #[error("the password file has different passwords for its hosts; a run needs one for all")]
    SeveralPasswords,
    #[error("~/.mylogin.cnf is encrypted, so the URL must have the user, the host and the port")]
    EncryptedLoginFile,

    // Errors in TLS settings.
    #[error("it names certificates, but TLS is off; use rediss, etcds or https to enable TLS")]
    CertificatesWithoutTls,
    #[error("the TLS mode contradicts the scheme; rediss, etcds and https mean TLS")]
    ModeContradictsScheme,
    #[error("the parameter `{name}` contradicts an earlier TLS parameter")]
    ContradictoryTls { name: &'static str },
    #[error("channel_binding=require needs TLS: add sslmode=verify-full")]
    BindingWithoutTls,
    #[error("a client certificate needs both `cert` and `key`")]
    IncompleteCertificate,
    #[error("verify-ca is not available for MySQL: the certificate must name the host")]
    VerifyCaForMySql,
    #[error("verify-ca needs a CA certificate: add ca=FILE")]
    VerifyCaWithoutCa,
    #[error("{} revokes certificates, which is not supported", file.display())]
    RevocationList { file: PathBuf },
}

/// Why a parameter's value is rejected. The message continues a sentence that begins with the parameter's
/// name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadValue {
    #[error("must be one of {choices}")]
    Choice { choices: String },
    #[error("must be one of {choices}: TLS is verified or off")]
    TlsMode { choices: String },
    #[error("is supported only with the value {}", values.join(" or "))]
    Only { values: &'static [&'static str] },
    #[error("is not supported, and cannot be ignored safely")]
    Unsupported,
    #[error("is not valid UTF-8, which the harness requires")]
    NotUtf8,
    #[error("needs `=` and a value")]
    Missing,
    #[error("has a prefix such as `skip-` or `enable-`, which is not supported for it; remove the prefix")]
    Modifier,
}

/// A mistake in a line of an option file or a password file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LineError {
    #[error("the line has a byte order mark or a NUL byte; save the file as UTF-8 without a byte order mark")]
    Encoding,
    #[error("the password is not valid UTF-8, which the harness requires")]
    PasswordNotUtf8,
    #[error("the line is longer than the client's limit of {max} bytes")]
    TooLong { max: usize },
    #[error("this option belongs to no group; add a line such as `[client]` before it")]
    NoGroup,
    #[error("the group name has no closing `]`")]
    UnclosedGroup,
    #[error("the directive needs a path")]
    NoPath,
    #[error("the home directory in this path is unknown; write an absolute path")]
    UnknownHome,
}
