use std::fs;
use std::io::Read as _;
use std::time::Instant;

use nemesis_net::Supervisor;
use tempfile::TempDir;

use super::blocks::BLOCK;
use super::*;

/// Replaces each of its words with `#`.
#[derive(Default)]
struct Words(Mutex<Vec<&'static str>>);

impl Redactor for Words {
    fn find(&self, text: &str, _: bool) -> Vec<Replacement> {
        let words = lock(&self.0).clone();
        let matches = words.into_iter().flat_map(|word| text.match_indices(word));
        let mut found: Vec<_> = matches.map(|(at, word)| (at..at + word.len(), "#".to_owned())).collect();
        found.sort_by_key(|(range, _)| range.start);
        found
    }

    fn count(&self) -> usize {
        lock(&self.0).len()
    }
}

/// An output file in which `hush-hush` is a secret.
struct Output {
    words: Arc<Words>,
    capture: Capture,
    transcript: Arc<Transcript>,
    _directory: TempDir,
}

impl Output {
    fn new(delay: Duration) -> Output {
        let directory = tempfile::tempdir().unwrap();
        let words = Arc::new(Words(Mutex::new(vec!["hush-hush"])));
        let capture = Capture::new(words.clone(), delay);
        let transcript = capture.open(&directory.path().join("output")).unwrap();
        Output { words, capture, transcript, _directory: directory }
    }

    fn print(&self, bytes: impl AsRef<[u8]>) {
        self.transcript.append(Instant::now(), bytes.as_ref());
    }

    fn file(&self) -> Vec<u8> {
        fs::read(self.transcript.path()).unwrap()
    }

    fn real(&self, offset: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.transcript.reader(offset).read_to_end(&mut bytes).unwrap();
        bytes
    }
}

#[test]
fn file_is_redacted_and_transcript_is_not_wherever_a_secret_is_split() {
    for padding in [0, BLOCK - (16 << 10) - 4, BLOCK - 4, 3 * BLOCK] {
        let output = Output::new(Duration::ZERO);
        let text = |secret: &[u8]| {
            [&b"first\n"[..], &vec![0xff; padding], secret, b" and ", secret, b"\nlast ", secret].concat()
        };
        let real = text(b"hush-hush");
        let (start, rest) = real.split_at(6 + padding);
        output.transcript.while_streaming(|| {
            for part in [start].into_iter().chain(rest.chunks(1)) {
                output.print(part);
                output.capture.flush();
                assert!(!output.file().contains(&b'h'), "{padding}");
            }
        });
        output.capture.flush();

        assert!(output.file() == text(b"#"), "{padding}");
        for offset in [0].into_iter().chain(6 + padding..=real.len()) {
            assert!(output.real(offset as u64) == real[offset..], "{padding} {offset}");
        }
    }
}

#[test]
fn program_cannot_truncate_its_output_and_its_last_words_are_readable_once_it_has_exited() {
    let output = Output::new(Duration::from_hours(1));
    let script = "echo one >/dev/stderr; echo two >/dev/stdout; seq 50000; printf hush-hush >&2; kill -9 $$";
    let launch = Launch {
        program: "sh".into(),
        arguments: vec!["-c".into(), script.into()],
        stdout: output.transcript.path().to_owned(),
        stderr: output.transcript.path().to_owned(),
        ..Launch::default()
    };
    let supervisor = Supervisor::start().unwrap();
    output.capture.start(launch, |launch| supervisor.spawn(launch)).unwrap().wait(false).unwrap();

    output.transcript.catch_up();
    let real = output.real(0);
    assert!(real.starts_with(b"one\ntwo\n1\n") && real.ends_with(b"\n50000\nhush-hush"));
    assert!(output.file().is_empty(), "the output is not old enough yet");
    output.capture.finish();
    assert!(output.file().starts_with(b"one\ntwo\n1\n") && output.file().ends_with(b"\n50000\n#"));
}

#[test]
fn secret_that_is_learned_later_is_removed_from_the_file() {
    let output = Output::new(Duration::ZERO);
    output.print("hush-hush issued a-new-token\n");
    output.capture.flush();
    assert_eq!(output.file(), b"# issued a-new-token\n");

    lock(&output.words.0).push("a-new-token");
    output.print("a-new-token expired\n");
    output.capture.finish();
    assert_eq!(output.file(), b"# issued #\n# expired\n");
    assert_eq!(output.real(0), b"hush-hush issued a-new-token\na-new-token expired\n");
}

#[test]
fn file_that_a_program_opened_itself_is_redacted_afterward() {
    let output = Output::new(Duration::ZERO);
    let path = output.transcript.path().with_file_name("server.log");
    fs::write(&path, "with hush-hush\nready").unwrap();
    output.capture.redact_other_file(&path).unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), "with #\nready");
}

#[test]
fn output_that_cannot_be_written_is_still_readable() {
    let output = Output::new(Duration::ZERO);
    fs::remove_file(output.transcript.path()).unwrap();
    std::os::unix::fs::symlink("/dev/full", output.transcript.path()).unwrap();
    output.print("the journal is corrupt\n");
    output.capture.finish();
    assert_eq!(output.real(0), b"the journal is corrupt\n");
}
