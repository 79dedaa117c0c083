//! Finds the files that a system file or a script refers to.
//!
//! The text isn't parsed. Every word that names an existing file counts, and so does every Python module that
//! is imported, and the files that pytest loads automatically.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

/// The search of a Python package stops after this many files.
const MAX_PACKAGE_FILES: usize = 200;
/// The files that pytest loads from the directory of a test, and from its parents.
const PYTEST_SETTINGS: [&str; 2] = ["conftest.py", "pytest.ini"];

/// Resolves `.` and `..` lexically. Symlinks are not followed, because a bug report stores them as regular
/// files.
pub fn normalized(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(normal.pop()),
            Component::CurDir => {}
            part => normal.push(part),
        }
    }
    normal
}

/// Returns the existing files that `text`, the content of `path`, refers to. `home` is the system file's
/// directory, where commands run.
pub fn named_files(path: &Path, text: &str, home: &Path) -> Vec<PathBuf> {
    let directory = path.parent().unwrap_or(home);
    let mut candidates = BTreeSet::new();
    // Skip comments, which may mention files that aren't needed.
    for line in text
        .lines()
        .filter(|line| !line.trim_start().starts_with(['#', ';']) && !line.trim_start().starts_with("//"))
    {
        // Try quoted strings as well as single words, because a file name may contain spaces.
        let quoted = ['"', '\''].into_iter().flat_map(|quote| line.split(quote).skip(1).step_by(2));
        let words =
            line.split(|letter: char| letter.is_whitespace() || "\"'`=,;:()[]{}<>|&\\".contains(letter));
        for word in quoted.chain(words).filter(|word| !word.is_empty()) {
            candidates
                .extend(spellings(word, path).flat_map(|name| [home.join(&name), directory.join(&name)]));
        }
        if has_ending(path, "py") || has_ending(path, "toml sh") {
            let modules = python_modules(line);
            candidates.extend(
                modules.flat_map(|module| [home, directory].map(|base| module_files(base, module))).flatten(),
            );
        }
    }

    if has_ending(path, "toml sh") && text.contains("pytest") {
        let tests = candidates.iter().flat_map(|candidate| pytest_files(&normalized(candidate), home));
        let tests: Vec<PathBuf> = tests.collect();
        candidates.extend(tests);
    }

    // Skip absolute paths outside the project, which refer to installed software or to files such as
    // `/etc/hosts`.
    let project =
        std::env::current_dir().ok().filter(|here| home.starts_with(here) && here.components().count() > 2);
    let is_installed = |file: &Path| {
        !file.starts_with(project.as_deref().unwrap_or(home)) && text.contains(&*file.to_string_lossy())
    };
    let files = candidates.iter().map(|candidate| normalized(candidate));
    files.filter(|file| file.is_file() && !is_installed(file)).collect()
}

/// Returns the file names that `word` may refer to. `path` is the file that contains the word.
fn spellings(word: &str, path: &Path) -> impl Iterator<Item = String> {
    let mut names = vec![word.to_owned()];
    // Strip a directory prefix that comes from a variable, as in `$DIR/lib.sh` or `"$(dirname "$0")/lib.sh"`.
    if word.starts_with(['/', '$']) {
        names.extend(word.split_once('/').map(|(_, rest)| rest.to_owned()));
    }
    // Add the implicit extension of imports such as `require('./lib')` or `require_relative 'lib'`.
    if has_ending(path, "js mjs cjs ts rb lua") {
        names.push(format!("{word}.{}", path.extension().unwrap_or_default().to_string_lossy()));
    }
    names.into_iter().filter(|name| !name.is_empty())
}

/// Returns the candidate module names in a line that imports or runs Python modules. The result may include
/// other words.
fn python_modules(line: &str) -> impl Iterator<Item = &str> {
    let words: Vec<&str> =
        line.split(|letter: char| !letter.is_alphanumeric() && !"_.-".contains(letter)).collect();
    let has_modules = words.iter().any(|word| ["import", "-m", "uvicorn", "gunicorn"].contains(word));
    words.into_iter().map(|word| word.trim_matches('.')).filter(move |word| has_modules && !word.is_empty())
}

/// Returns the source file of a module, or every source file in its top-level package.
fn module_files(base: &Path, module: &str) -> Vec<PathBuf> {
    let top = base.join(module.split('.').next().unwrap_or(module));
    let mut files = vec![base.join(module.replace('.', "/")).with_extension("py"), top.with_extension("py")];
    let mut packages = vec![top];
    while let Some(package) = packages.pop() {
        if !package.join("__init__.py").is_file() || files.len() > MAX_PACKAGE_FILES {
            continue;
        }
        let entries = fs::read_dir(package).into_iter().flatten().flatten().map(|entry| entry.path());
        let (scripts, others): (Vec<_>, Vec<_>) = entries.partition(|path| has_ending(path, "py"));
        files.extend(scripts);
        packages.extend(others);
    }
    files
}

/// Returns the tests at `path`, which may be a directory, and the files that pytest loads for them.
fn pytest_files(path: &Path, home: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut pending = Vec::from_iter(path.starts_with(home).then(|| path.to_owned()));
    while let Some(path) = pending.pop()
        && files.len() < MAX_PACKAGE_FILES
    {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_file()
            && has_ending(&path, "py")
            && (name.starts_with("test_") || name.ends_with("_test.py"))
        {
            let directories = path.ancestors().skip(1).take_while(|directory| directory.starts_with(home));
            let settings = directories.flat_map(|directory| PYTEST_SETTINGS.map(|name| directory.join(name)));
            files.extend(settings.filter(|file| file.is_file() && !files.contains(file)).collect::<Vec<_>>());
            files.push(path);
        } else if !name.starts_with('.') && !path.is_symlink() && !path.join("pyvenv.cfg").exists() {
            pending.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    files
}

/// True if the extension of `path` is in `endings`, a list that is separated by spaces.
pub fn has_ending(path: &Path, endings: &str) -> bool {
    path.extension()
        .is_some_and(|ending| endings.split(' ').any(|listed| ending.eq_ignore_ascii_case(listed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pytest_needs_the_tests_in_a_directory_and_their_fixtures() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        let needed =
            ["conftest.py", "tests/api/test_orders.py", "tests/conftest.py"].map(|name| home.join(name));
        let unneeded = ["test_other.py", "tests/data.csv"].map(|name| home.join(name));
        for file in needed.iter().chain(&unneeded) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        assert_eq!(named_files(&home.join("system.toml"), "run = ['pytest', 'tests']", home), needed);
    }
}
