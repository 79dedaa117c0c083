//! Lines round-trip, a truncated last line is tolerated, and every other problem gets a specific error.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use history::{
    Breach, Completion, Flaw, Invocation, Key, Line, NodeId, Observation, Operation, Outcome, Plain, Process,
    ReadError, Reader, Unreadable, WriteError, Writer,
};
use proptest::prelude::*;
use serde_json::{Value, json};

/// A minimal op that increments a counter, and optionally returns the new total.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Bump(u64);

impl Operation for Bump {
    type Ret = Option<u64>;

    fn invocation(&self) -> Invocation {
        Invocation { f: "bump".into(), value: json!(self.0) }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Bump, Unreadable> {
        if invocation.f != "bump" {
            return Err(Unreadable::UnknownF { f: invocation.f.clone(), known: "bump" });
        }
        invocation.value.as_u64().map(Bump).ok_or_else(|| Unreadable::BadValue {
            field: "value",
            f: invocation.f.clone(),
            expected: "a number",
            found: invocation.value.to_string(),
        })
    }

    fn completion(&self, ret: &Option<u64>) -> Completion {
        Completion { value: json!(self.0), result: ret.map(Value::from) }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Option<u64>, Unreadable> {
        Ok(completion.result.as_ref().and_then(Value::as_u64))
    }
}

type Read = Result<Vec<Line<Bump, Option<u64>>>, ReadError>;

fn read(text: &str) -> Read {
    Reader::new(text.as_bytes()).collect()
}

fn read_error(text: &str) -> String {
    read(text).expect_err("the text is not a history").to_string()
}

const P0: Process = Process(0);
const P1: Process = Process(1);

fn sample() -> (Vec<u8>, Vec<Line<Bump, Option<u64>>>) {
    let mut writer = Writer::<_, Bump>::new(Vec::new());
    let lines = vec![
        Line::Client(writer.invoke(5, P0, Some(NodeId(1)), Some(Key::new("x")), Bump(3)).unwrap()),
        Line::Nemesis(writer.nemesis(6, "partition", json!({"blocks": [[1], [2, 3]]}), None).unwrap()),
        Line::Client(writer.invoke(6, P1, None, None, Bump(4)).unwrap()),
        Line::Client(writer.complete(9, P0, Outcome::Ok(Some(3))).unwrap()),
        Line::Client(writer.invoke(9, P0, Some(NodeId(1)), Some(Key::new("y")), Bump(1)).unwrap()),
        Line::Client(writer.complete(11, P0, Outcome::Fail("not the leader".into())).unwrap()),
        Line::Client(writer.complete(12, P1, Outcome::Info("no answer within 1s".into())).unwrap()),
        Line::Nemesis(writer.nemesis(13, "heal", Value::Null, Some("no such link".into())).unwrap()),
    ];
    (writer.into_inner(), lines)
}

#[test]
fn lines_round_trip() {
    let (bytes, lines) = sample();
    assert_eq!(read(std::str::from_utf8(&bytes).unwrap()).unwrap(), lines);
}

#[test]
fn lines_are_plain_json() {
    let (bytes, _) = sample();
    let text = String::from_utf8(bytes).unwrap();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(
        lines[0],
        r#"{"index":0,"time":5,"process":0,"type":"invoke","f":"bump","key":"x","value":3,"node":"n1"}"#
    );
    assert_eq!(
        lines[1],
        r#"{"index":1,"time":6,"process":"nemesis","type":"info","f":"partition","value":{"blocks":[[1],[2,3]]}}"#
    );
    assert_eq!(
        lines[3],
        r#"{"index":3,"time":9,"process":0,"type":"ok","f":"bump","key":"x","value":3,"result":3,"node":"n1"}"#
    );
    assert_eq!(
        lines[6],
        r#"{"index":6,"time":12,"process":1,"type":"info","f":"bump","value":4,"error":"no answer within 1s"}"#
    );
}

#[test]
fn jsonl_cut_at_any_byte_keeps_its_complete_lines() {
    let (bytes, lines) = sample();
    for cut in 0..=bytes.len() {
        let whole = bytes[..cut].split(|&byte| byte == b'\n').count() - 1;
        let tail = cut - bytes[..cut].iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
        let mut reader = Reader::<_, Bump>::new(&bytes[..cut]);
        let read: Vec<_> = reader.by_ref().collect::<Result<_, _>>().unwrap();
        // A line that lacks only its newline is complete.
        let whole = whole + usize::from(tail > 0 && reader.torn().is_none());
        assert_eq!(read, lines[..whole], "cut at byte {cut}");
        if let Some(torn) = reader.torn() {
            assert_eq!((torn.line, torn.bytes), (whole as u64 + 1, tail), "cut at byte {cut}");
        }
    }
}

#[test]
fn ops_are_paired_and_unanswered_ops_stay_open() {
    let (mut bytes, _) = sample();
    bytes.extend_from_slice(br#"{"index":8,"time":14,"process":2,"type":"invoke","f":"bump","value":9}"#);
    bytes.extend_from_slice(b"\n{\"index\":9,\"ti");
    let history = Reader::<_, Bump>::new(bytes.as_slice()).read_all().unwrap();
    assert_eq!(history.torn.map(|torn| torn.line), Some(10));
    assert_eq!(history.lines, 9);
    assert_eq!(history.nemesis.len(), 2);
    let ends: Vec<_> = history
        .attempts
        .iter()
        .map(|attempt| (attempt.op.0, attempt.invoked.index, attempt.completed.map(|at| at.index)))
        .collect();
    assert_eq!(ends, [(3, 0, Some(3)), (4, 2, Some(6)), (1, 4, Some(5)), (9, 8, None)]);
    assert_eq!(history.attempts[0].ret(), Some(&Some(3)));
    assert!(history.attempts[1].is_open());
    assert!(history.attempts[2].failed());
    assert!(history.attempts[3].is_open());
}

#[test]
fn malformed_line_before_the_last_is_an_error() {
    let invoke = r#"{"index":0,"time":5,"process":0,"type":"invoke","f":"bump","value":3}"#;
    let why = read_error(&format!("{invoke}\n{{\"index\":1,\"ti\n{invoke}\n"));
    // The message must give the position in the file, without serde's own "at line 1 column 14".
    let expected = "line 2, column 14 is not a valid history line: EOF while parsing a string";
    assert_eq!(why, expected);
    let why = read_error(&format!("{invoke}\n{}\n", invoke.replace("invoke", "okay")));
    let expected = "line 2, column 45 is not a valid history line: unknown variant `okay`, expected one of ";
    assert!(why.starts_with(expected) && !why.contains("at line"), "{why}");
}

#[test]
fn reader_rejects_every_rule_violation() {
    let begin =
        r#"{"index":0,"time":5,"process":0,"type":"invoke","f":"bump","key":"x","value":3,"node":"n1"}"#;
    let after = |line: &str| read_error(&format!("{begin}\n{line}\n"));
    let gap = after(r#"{"index":2,"time":5,"process":1,"type":"invoke","f":"bump","value":3}"#);
    assert_eq!(gap, "line 2 has index 2 instead of 1: lines are missing or out of order");
    let back = after(r#"{"index":1,"time":4,"process":1,"type":"invoke","f":"bump","value":3}"#);
    assert!(
        back.starts_with("line 2 has time 4 ns, but the line before has 5 ns: times must not decrease"),
        "{back}"
    );
    let two = after(r#"{"index":1,"time":5,"process":0,"type":"invoke","f":"bump","value":3}"#);
    assert_eq!(two, "line 2 invokes an op of process 0, whose op at index 0 is still open");
    let orphan = after(r#"{"index":1,"time":5,"process":1,"type":"ok","f":"bump","value":3}"#);
    assert_eq!(orphan, "line 2 ends an op of process 1, which has no open op");
    let other = after(r#"{"index":1,"time":5,"process":0,"type":"ok","f":"drop","value":3}"#);
    assert_eq!(other, "line 2 has f drop, but the op that it ends (index 0) has bump");
    let key = after(r#"{"index":1,"time":5,"process":0,"type":"ok","f":"bump","key":"y","value":3}"#);
    assert_eq!(key, "line 2 has key y, but the op that it ends (index 0) has x");
    let node = after(r#"{"index":1,"time":5,"process":0,"type":"ok","f":"bump","value":3,"node":"n2"}"#);
    assert_eq!(node, "line 2 has node n2, but the op that it ends (index 0) has n1");
    let f = after(r#"{"index":1,"time":5,"process":1,"type":"invoke","f":"drop","value":3}"#);
    assert_eq!(f, "line 2 cannot be understood: unknown f `drop`: this model supports bump");
    let value = after(r#"{"index":1,"time":5,"process":1,"type":"invoke","f":"bump","value":"three"}"#);
    assert_eq!(value, "line 2 cannot be understood: the value of `bump` must be a number, found \"three\"");
    let process = after(r#"{"index":1,"time":5,"process":"nemisis","type":"info","f":"kill","value":3}"#);
    assert!(process.contains("expected a process number or \"nemesis\""), "{process}");
    let retired = after(concat!(
        r#"{"index":1,"time":5,"process":0,"type":"info","f":"bump","value":3}"#,
        "\n",
        r#"{"index":2,"time":5,"process":0,"type":"invoke","f":"bump","value":3}"#,
    ));
    assert_eq!(
        retired,
        "line 3 uses process 0 after its `info` at index 1: the client needs a new process number"
    );
}

#[test]
fn misspelt_fields_are_rejected_and_unknown_fields_reported() {
    let line = r#"{"index":0,"time":5,"process":0,"type":"invoke","f":"bump","key":"x","value":3}"#;
    let is = "is not a valid history line: unknown field";
    let misspelt = [("key", "Key"), ("value", "vlaue"), ("type", "Type"), ("process", "proces"), ("f", "F")];
    for (field, misspelt) in misspelt {
        let wrong = line.replace(&format!("\"{field}\""), &format!("\"{misspelt}\""));
        let why = read_error(&format!("{wrong}\n"));
        let expected = format!("{is} `{misspelt}`: did you mean `{field}`?");
        assert!(why.starts_with("line 1") && why.ends_with(&expected), "{why}");
    }
    let more = line.replace('}', ",\"latency\":7,\"Key\":\"x\"}");
    let mut reader = Reader::<_, Bump>::new(more.as_bytes());
    assert_eq!(reader.by_ref().map_while(Result::ok).count(), 1, "the line has a key");
    assert_eq!(reader.unknown_fields().collect::<Vec<_>>(), ["Key", "latency"]);
}

#[test]
fn ops_with_and_without_keys_are_reported() {
    let mut writer = Writer::<_, Bump>::new(Vec::new());
    writer.invoke(0, P0, None, Some(Key::new("x")), Bump(1)).unwrap();
    writer.invoke(0, P1, None, None, Bump(1)).unwrap();
    let bytes = writer.into_inner();
    let mut reader = Reader::<_, Bump>::new(bytes.as_slice());
    assert!(reader.next().is_some() && reader.mixed_keys().is_none());
    assert!(reader.next().is_some());
    assert_eq!(reader.mixed_keys(), Some(history::MixedKeys { with: 1, without: 2 }));
}

/// Three lines parse identically in the layouts that people, spreadsheets and other programs produce.
#[test]
fn json_layout_makes_no_difference() {
    let lines = [
        r#"{"index":0,"time":1,"process":0,"type":"invoke","f":"bump","key":"7","value":3,"node":"n1"}"#,
        r#"{"index":1,"time":2,"process":"nemesis","type":"info","f":"kill","value":null}"#,
        r#"{"index":2,"time":3,"process":0,"type":"ok","f":"bump","key":"7","value":3,"result":3,"node":"n1"}"#,
    ];
    let all = lines.join("\n");
    let expected = read(&all).unwrap();
    assert_eq!(expected.len(), 3);
    let pretty = lines.map(|line| line.replace(',', ",\n  ").replace('{', "{\n  "));
    for text in [
        format!("[{}]", lines.join(",\n")),
        format!("[\n{}\n]\n", lines.join(",")),
        format!("[{}]", pretty.join(", ")),
        pretty.join("\n"),
        lines.join(",\n"),
        all.replace('\n', "\r"),
        all.replace('\n', "\r\n\r\n"),
        format!("\u{feff}{all}"),
        all.replace("\"process\":0", "\"process\":0.0").replace("\"value\":3", "\"value\":3.0"),
        all.replace("\"process\":0", "\"process\":\"0\"").replace("\"7\"", "7"),
        all.replace("\"ok\"", "\"OK\"").replace("\"n1\"", "1"),
    ] {
        assert_eq!(read(&text).map_err(|error| error.to_string()).as_ref(), Ok(&expected), "{text}");
    }
    let utf16: Vec<u8> = format!("\u{feff}{all}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(Reader::<_, Bump>::new(utf16.as_slice()).collect::<Read>().unwrap(), expected);
    let bare = lines.map(|line| format!("{{{}", &line[line.find("\"process").unwrap()..]));
    let found = read(&bare.join("\n")).unwrap();
    assert!(matches!(&found[2], Line::Client(Observation { index: 2, time: 2, .. })), "{found:?}");
}

#[test]
fn json_array_errors_have_a_position() {
    let line = r#"{"process":0,"type":"invoke","f":"bump","value":3}"#;
    let text = format!("[{line},\n{{\"process\":1,");
    let mut reader = Reader::<_, Bump>::new(text.as_bytes());
    assert_eq!(reader.by_ref().map_while(Result::ok).count(), 1);
    assert_eq!(reader.torn().map(|torn| torn.line), Some(2));
    let why = read_error(&format!("[{line},\n {{\"process\":1,\n \"type\":\"okay\"}}]"));
    assert!(why.starts_with("line 3, column ") && why.contains("unknown variant `okay`"), "{why}");
}

#[test]
fn reader_stops_at_the_first_error() {
    let mut reader = Reader::<_, Bump>::new("nonsense\nmore nonsense\n".as_bytes());
    assert!(matches!(reader.next(), Some(Err(ReadError { line: 1, what: Flaw::Malformed(_), .. }))));
    assert!(reader.next().is_none());
}

#[test]
fn writer_enforces_the_same_rules_as_the_reader() {
    let mut writer = Writer::<_, Bump>::new(Vec::new());
    writer.invoke(5, P0, None, None, Bump(1)).unwrap();
    let breach = |result: Result<Observation<Bump, Option<u64>>, WriteError>| match result {
        Err(WriteError::Breach(breach)) => breach,
        other => panic!("expected a breach, got {other:?}"),
    };
    assert_eq!(
        breach(writer.invoke(6, P0, None, None, Bump(2))),
        Breach::AlreadyOpen { process: P0, since: 0 }
    );
    assert_eq!(breach(writer.complete(6, P1, Outcome::Ok(None))), Breach::NothingOpen { process: P1 });
    assert_eq!(breach(writer.invoke(4, P1, None, None, Bump(2))), Breach::TimeWentBack { last: 5, found: 4 });
    writer.complete(7, P0, Outcome::Info("gone".into())).unwrap();
    assert_eq!(breach(writer.invoke(8, P0, None, None, Bump(2))), Breach::Retired { process: P0, since: 1 });
    assert_eq!(writer.next_index(), 2, "rejected lines use no index");
    assert_eq!(read(std::str::from_utf8(&writer.into_inner()).unwrap()).unwrap().len(), 2);
}

/// A disk with this many bytes of free space.
struct Full(usize);

impl std::io::Write for Full {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if self.0 == 0 {
            return Err(std::io::Error::from_raw_os_error(28));
        }
        let fits = bytes.len().min(self.0);
        self.0 -= fits;
        Ok(fits)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn writer_stops_after_a_failed_write() {
    let mut writer = Writer::<_, Bump>::new(Full(100));
    writer.invoke(1, P0, None, None, Bump(1)).unwrap();
    assert!(matches!(writer.complete(2, P0, Outcome::Ok(None)), Err(WriteError::Io(_))));
    for time in 3..5 {
        let later = writer.invoke(time, P1, None, None, Bump(1)).unwrap_err();
        assert!(matches!(later, WriteError::Ended(_)));
        assert!(later.to_string().contains("No space left on device"), "{later}");
    }
}

proptest! {
    /// Writes random lines, including invalid ones. Every line that the writer accepts must read back
    /// unchanged.
    #[test]
    fn accepted_sequences_round_trip(
        tries in proptest::collection::vec((0_u64..4, 0_u8..5, 0_u64..3, 0_u64..9), 0..60)
    ) {
        let mut writer = Writer::<_, Bump>::new(Vec::new());
        let mut written = Vec::new();
        let mut time = 0;
        for (process, what, wait, amount) in tries {
            time += wait;
            let process = Process(process);
            let line = match what {
                0 => writer.invoke(time, process, Some(NodeId(2)), Some(Key::new("ключ \"1\"\n")), Bump(amount)),
                1 => writer.invoke(time, process, None, None, Bump(amount)),
                2 => writer.complete(time, process, Outcome::Ok(Some(amount))),
                3 => writer.complete(time, process, Outcome::Fail("no".into())),
                _ => writer.complete(time, process, Outcome::Info("who knows".into())),
            };
            if let Ok(line) = line {
                written.push(Line::Client(line));
            }
        }
        let bytes = writer.into_inner();
        let lines: Vec<_> = Reader::<_, Bump>::new(bytes.as_slice()).collect::<Result<_, _>>().unwrap();
        prop_assert_eq!(lines, written);
    }
}

/// Large files are parsed in parallel. Errors, blank lines and a truncated last line must be handled as in
/// sequential parsing.
#[test]
fn reading_ahead_makes_no_difference() {
    let mut lines: Vec<String> = Vec::new();
    for number in 0..10_000 {
        for kind in ["invoke", "ok"] {
            lines.push(format!(
                r#"{{"process":{},"type":"{kind}","f":"write","value":{number}}}"#,
                number % 7
            ));
        }
    }
    lines[9].push_str("\n \n");
    let text = lines.join("\n");
    assert!(text.len() > 1 << 20);
    let long = " ".repeat(2 << 20);
    let in_the_middle = |what: &str| text.replacen(r#""value":7000"#, what, 1);
    for text in [
        text.clone(),
        format!("{text}\n"),
        text[..text.len() - 5].to_owned(),
        in_the_middle(r#""value":7000,"value":8"#),
        in_the_middle(&format!(r#""value":{long}7000"#)),
    ] {
        let read = |reader: Reader<_, Plain>| {
            let mut reader = reader;
            let lines: Vec<String> = reader.by_ref().map(|line| format!("{line:?}")).collect();
            (lines, reader.torn())
        };
        let (plain, torn) = read(Reader::new(text.as_bytes()));
        assert!(plain.len() > 13_000);
        let ahead = read(Reader::new(text.as_bytes()).ahead());
        assert!((plain, torn) == ahead, "{} bytes", text.len());
    }
}
