//! Reads `redis.conf` and the files that it includes into a list of directives.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use super::Directive;
use super::error::{ConfigError, Location, Problem};
use super::syntax::Syntax;

/// The maximum nesting of `include` directives.
const MAX_DEPTH: usize = 8;
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// Collects the directives of several files, in the order in which Redis would apply them.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) directives: Vec<Directive>,
    pub(super) warnings: Vec<String>,
    /// The base of relative `include` and `aclfile` paths. Redis changes its working directory as soon as it
    /// reads `dir`.
    pub(super) directory: PathBuf,
}

impl Reader {
    /// Reads a file that the command line names.
    pub(super) fn read(&mut self, path: &Path) -> Result<(), ConfigError> {
        let bytes = read_bytes(path)?;
        self.parse(path, &bytes, 0)
    }

    fn parse(&mut self, path: &Path, bytes: &[u8], depth: usize) -> Result<(), ConfigError> {
        let bytes = bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes);
        for (number, line) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
            let location = Location { path: path.to_owned(), line: number };
            let words = split_line(line);
            let words = words.map_err(|problem| ConfigError {
                location: Some(location.clone()),
                directive: None,
                problem,
            })?;
            let Some((name, arguments)) = words.split_first() else { continue };
            let directive = Directive {
                name: name.to_ascii_lowercase(),
                arguments: arguments.to_vec(),
                location: Some(location),
            };

            // Validate every directive, even if a later line or a flag overrides it, as Redis does.
            if let Some(syntax) = Syntax::from_name(&directive.name) {
                syntax.check(arguments).map_err(|problem| directive.error(problem))?;
            }
            match &directive.name[..] {
                "include" => self.include(&directive, depth)?,
                "dir" => self.directory.push(&arguments[0]),
                _ => {}
            }
            self.directives.push(directive);
        }
        Ok(())
    }

    fn include(&mut self, directive: &Directive, depth: usize) -> Result<(), ConfigError> {
        if depth == MAX_DEPTH {
            return Err(directive.error(Problem::IncludeCycle));
        }
        let pattern = Path::new(&directive.arguments[0]);
        let paths = expand(&self.directory, pattern).map_err(|problem| directive.error(problem))?;
        if paths.is_empty() {
            self.warnings.push(directive.describe("no file matches this pattern"));
        }
        for path in paths {
            let bytes = read_bytes(&path).map_err(|problem| directive.error(problem))?;
            self.parse(&path, &bytes, depth + 1)?;
        }
        Ok(())
    }
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, Problem> {
    fs::read(path).map_err(|source| Problem::Unreadable { path: path.to_owned(), source })
}

/// Splits a line into words. A comment or a blank line has none, and a directive has at least two.
fn split_line(line: &[u8]) -> Result<Vec<String>, Problem> {
    let line = line.trim_ascii();
    // Check the encoding before skipping `#` lines. Otherwise, a UTF-16 file or one with CR line endings
    // could pass as one long comment, and its password would be ignored.
    if line.contains(&0) {
        return Err(Problem::NulByte);
    }
    if line.contains(&b'\r') {
        return Err(Problem::CarriageReturn);
    }
    if line.is_empty() || line.starts_with(b"#") {
        return Ok(Vec::new());
    }

    // Reuse the parser for inline commands, because Redis uses the same quoting rules in configuration files.
    let parsed = cache::request::typed(&[line, b"\n"].concat());
    let Ok(Some((words, _))) = parsed else { return Err(Problem::UnbalancedQuotes) };
    if words.len() < 2 {
        return Err(Problem::MissingValue);
    }
    words.into_iter().map(|word| String::from_utf8(word.into()).map_err(|_| Problem::NotUtf8)).collect()
}

fn has_wildcard(pattern: &[u8]) -> bool {
    pattern.iter().any(|byte| b"*?[".contains(byte))
}

/// Returns the paths that match a pattern, in sorted order. A path without wildcards is returned even if it
/// doesn't exist, so that reading it fails.
fn expand(base: &Path, pattern: &Path) -> Result<Vec<PathBuf>, Problem> {
    if !has_wildcard(pattern.as_os_str().as_bytes()) {
        return Ok(vec![base.join(pattern)]);
    }
    // Fail if the `dir` directory is missing, as Redis does. Silently matching nothing could skip the file
    // that sets the password.
    if pattern.is_relative() {
        fs::metadata(base.join("."))
            .map_err(|source| Problem::Unreadable { path: base.to_owned(), source })?;
    }
    let mut paths = vec![base.to_owned()];
    for component in pattern {
        let mut matches = Vec::new();
        for parent in &paths {
            if has_wildcard(component.as_bytes()) {
                matches.extend(matching_entries(parent, component.as_bytes())?);
            } else {
                matches.push(parent.join(component));
            }
        }
        paths = matches;
    }
    // Drop the paths that don't exist. Keep those with other errors, such as denied permission, so that the
    // error is reported later.
    paths.retain(|path| fs::symlink_metadata(path).err().is_none_or(|error| !is_missing(&error)));
    paths.sort_by(|a, b| a.as_os_str().cmp(b.as_os_str()));
    Ok(paths)
}

fn is_missing(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::NotFound | std::io::ErrorKind::NotADirectory)
}

/// Returns the entries of a directory whose names match a pattern, using the rules of the shell.
fn matching_entries(directory: &Path, pattern: &[u8]) -> Result<Vec<PathBuf>, Problem> {
    let unreadable = |source| Problem::Unreadable { path: directory.to_owned(), source };
    // Append `.`, so that an empty path means the working directory.
    let entries = match fs::read_dir(directory.join(".")) {
        Ok(entries) => entries,
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        Err(error) => return Err(unreadable(error)),
    };

    // Translate the shell's `[!a]` into `[^a]`, because the matcher uses the syntax of Redis key patterns.
    let pattern = String::from_utf8_lossy(pattern).replace("[!", "[^");
    let mut paths = Vec::new();
    for entry in entries {
        let name = entry.map_err(unreadable)?.file_name();
        let is_hidden = name.as_bytes().starts_with(b".") && !pattern.starts_with('.');
        if !is_hidden && cache::pattern::matches(pattern.as_bytes(), name.as_bytes()) {
            paths.push(directory.join(name));
        }
    }
    Ok(paths)
}
