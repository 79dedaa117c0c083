use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use tempfile::TempDir;

use super::*;

/// A fake program that changes a real directory, and reports its changes to a `Mirror`.
struct Program {
    scratch: TempDir,
    mirror: Mirror,
}

impl Program {
    fn start() -> Program {
        let scratch = tempfile::tempdir().unwrap();
        fs::create_dir(scratch.path().join("data")).unwrap();
        let mirror =
            Mirror::open(&scratch.path().join("data"), DiskSettings::default(), Duration::ZERO).unwrap();
        Program { scratch, mirror }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join("data").join(name)
    }

    fn number(&self, name: &str) -> u64 {
        self.path(name).metadata().unwrap().ino()
    }

    fn create(&mut self, name: &str, text: &str) -> u64 {
        File::create(self.path(name)).unwrap();
        self.mirror.on_name_change((self.number("."), name.as_ref())).unwrap();
        fs::write(self.path(name), text).unwrap();
        self.mirror.on_write(self.number(name), 0..text.len() as u64).unwrap();
        self.number(name)
    }

    fn overwrite_silently(&self, name: &str, text: &str) {
        File::options().write(true).open(self.path(name)).unwrap().write_all_at(text.as_bytes(), 0).unwrap();
    }

    fn cut_power(&mut self) -> io::Result<CrashOutcome> {
        self.mirror.cut_power(Pattern::Everything, &mut ChaCha8Rng::seed_from_u64(0))
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.path(name)).ok()
    }
}

#[test]
fn only_synced_changes_survive() {
    let mut program = Program::start();
    program.create("unsynced", "lost");
    let synced = program.create("synced", "kept");
    program.mirror.sync(synced, None, false).unwrap();
    fs::rename(program.path("synced"), program.path("renamed")).unwrap();
    let top = program.number(".");
    program.mirror.on_rename((top, "synced".as_ref()), (top, "renamed".as_ref()), false).unwrap();

    program.cut_power().unwrap();
    assert_eq!(program.read("unsynced").unwrap(), "");
    assert_eq!(program.read("synced").unwrap(), "kept");
    assert_eq!(program.read("renamed"), None);
}

#[test]
fn store_survives_once_it_is_synced_or_old() {
    for (is_synced, seconds, expected) in [(false, 1, "old"), (true, 1, "new"), (false, 36, "new")] {
        let mut program = Program::start();
        let file = program.create("mapped", "old");
        program.mirror.settle().unwrap();
        program.mirror.on_map(file);
        program.overwrite_silently("mapped", "new");
        if is_synced {
            program.mirror.sync(file, Some(0..1), true).unwrap();
        }
        program.mirror.advance_to(Duration::from_secs(seconds)).unwrap();

        program.cut_power().unwrap();
        assert_eq!(program.read("mapped").unwrap(), expected, "{is_synced} {seconds}");
    }
}

#[test]
fn file_that_is_moved_in_keeps_its_contents() {
    let mut program = Program::start();
    fs::write(program.path("../outside"), "kept").unwrap();
    fs::rename(program.path("../outside"), program.path("inside")).unwrap();
    let top = program.number(".");
    let parent = program.number("..");
    program.mirror.on_rename((parent, "outside".as_ref()), (top, "inside".as_ref()), false).unwrap();
    program.mirror.sync(top, None, false).unwrap();

    program.cut_power().unwrap();
    assert_eq!(program.read("inside").unwrap(), "kept");
}

#[test]
fn missed_change_is_an_error_instead_of_a_loss() {
    let mut program = Program::start();
    program.create("file", "old");
    program.overwrite_silently("file", "new");
    assert!(program.cut_power().unwrap_err().to_string().contains("`./file` was changed"));
    assert_eq!(program.read("file").unwrap(), "new");

    let mut program = Program::start();
    fs::write(program.path("unreported"), "").unwrap();
    assert!(program.cut_power().is_err());
}
