//! Exceptions and fatal errors of the JVM. Node.js and .NET print their exceptions in almost the same format.

use super::exit::Signal;
use super::lines::Line;
use super::native_frames::short_function;
use super::trace::{Effect, Frame, MAX_GAP, Trace, file_name, find_line, skip_lines};

const MAX_MESSAGE_LINES: usize = 5;
const RUNTIME_PACKAGES: [&str; 8] =
    ["java.", "javax.", "jdk.", "sun.", "kotlin.", "scala.", "clojure.", "com.google.common.base."];

pub(super) fn parse_exception(lines: &[Line], start: usize) -> Option<Trace> {
    let text = lines[start].text().trim_start_matches("Unhandled exception. ");
    let thread = text.split_once("Exception in thread \"").and_then(|(_, rest)| rest.split_once("\" "));
    let mut headline = thread.map_or(text, |(_, exception)| exception);
    let mut cause = parse_class(headline)?;
    let is_boundary = |line: &Line| parse_frame(line).is_some() || parse_class(line.text()).is_some();
    let mut end = find_line(lines, start + 1, MAX_MESSAGE_LINES, is_boundary)?;
    parse_frame(&lines[end])?;

    // The last `Caused by` is the root cause. Suppressed exceptions and their causes are indented.
    let mut frames = Vec::new();
    let mut enclosing = Vec::new();
    let mut suppressed_indent = None;
    while let Some(index) =
        find_line(lines, end, MAX_GAP + 1, |line| is_boundary(line) || is_continuation(line))
    {
        let line = &lines[index];
        if let Some(frame) = parse_frame(line) {
            if suppressed_indent.is_none() {
                frames.push(frame);
            }
        } else if !is_continuation(line) {
            break;
        } else if line.text().starts_with("Suppressed: ") {
            suppressed_indent = suppressed_indent.or(Some(line.indent()));
        } else if let Some(class) = line.text().strip_prefix("Caused by: ").and_then(parse_class)
            && suppressed_indent.is_none_or(|indent| line.indent() < indent)
        {
            cause = class;
            headline = line.text().trim_start_matches("Caused by: ");
            suppressed_indent = None;
            if frames.iter().any(|frame| !frame.is_runtime) {
                enclosing = std::mem::take(&mut frames);
            }
            frames.clear();
        }
        end = index + 1;
    }
    // Append the enclosing exception's frames, because the JVM omits shared frames from a `Caused by` trace.
    frames.extend(enclosing);

    // Look for the version line that Node.js prints after an uncaught error and its properties. It shows that
    // the process exited.
    let version = find_line(lines, end, 2 * MAX_MESSAGE_LINES, |line| line.text().starts_with("Node.js v"));
    let is_main_thread = version.is_some() || thread.is_some_and(|(name, _)| name == "main");
    Some(Trace {
        cause: Some(cause.to_owned()),
        headline: Some(headline.to_owned()),
        frames,
        effect: if is_main_thread { Effect::ExitsWith(1) } else { Effect::MayContinue },
        ..Trace::spanning(start..end)
    })
}

fn is_continuation(line: &Line) -> bool {
    ["Caused by: ", "Suppressed: ", "... "].iter().any(|start| line.text().starts_with(start))
}

/// Returns the class name in `java.io.IOException: no space`, or in `TypeError [ERR_X]: no value`.
fn parse_class(text: &str) -> Option<&str> {
    let path = text.split_once(':').map_or(text, |(path, _message)| path);
    let path = path.split_once(" [").map_or(path, |(path, _code)| path);
    if !path.chars().all(|c| c.is_alphanumeric() || "_.$".contains(c)) {
        return None;
    }
    let class = path.rsplit('.').next()?;
    let is_qualified = class != path && class.starts_with(char::is_uppercase);
    (is_qualified || class.ends_with("Error") || class.ends_with("Exception")).then_some(class)
}

/// Parses `at app//db.Log.apply(Log.java:12)`, `at apply (/srv/log.js:12:5)` or `at /srv/log.js:12:5`.
fn parse_frame(line: &Line) -> Option<Frame> {
    let call = line.text().strip_prefix("at ")?;
    let (path, source) = match call.split_once('(') {
        Some((path, rest)) => (path.trim_end(), rest.split_once(')')?.0),
        None if call.contains("js:") || call.starts_with("node:") => {
            ("<anonymous>", call.trim_end_matches(" {"))
        }
        None => return None,
    };
    let path = file_name(path.trim_start_matches("async "));
    let is_standard = RUNTIME_PACKAGES.iter().any(|package| path.starts_with(package));
    Some(Frame {
        function: short_method(path).to_owned(),
        location: source.contains(':').then(|| file_name(source).to_owned()),
        // A path that starts with `0x` is a generated lambda class, whose name ends with an address.
        is_runtime: is_standard
            || path.starts_with("0x")
            || source.starts_with("node:")
            || source == "<anonymous>",
    })
}

/// Shortens `db.store.Log.apply` to `Log.apply`.
fn short_method(path: &str) -> &str {
    path.rmatch_indices('.').nth(1).map_or(path, |(dot, _)| &path[dot + 1..])
}

/// Parses the summary that the JVM prints when it writes an `hs_err` file.
pub(super) fn parse_fatal_error(lines: &[Line], start: usize) -> Option<Trace> {
    if !lines[start].full.ends_with("detected by the Java Runtime Environment:") {
        return None;
    }
    let end = skip_lines(lines, start + 1, |line| line.full.contains('#'));
    let mut trace = Trace { effect: Effect::Exits, is_signal_or_panic: true, ..Trace::spanning(start..end) };
    let mut previous = "";
    for line in &lines[start..end] {
        let text = line.text().trim_start_matches(['#', ' ']);
        if let Some(rest) = text.strip_prefix("Internal Error (") {
            trace.location = rest.split_once(')').map(|(location, _)| file_name(location).to_owned());
        } else if previous == "Problematic frame:" {
            trace.frames.extend(parse_problematic_frame(text));
        } else if trace.signal.is_none() {
            trace.signal = text.split(' ').next().and_then(Signal::from_name);
        }
        previous = text;
    }
    if trace.signal.is_none() {
        trace.cause = Some("fatal JVM error".to_owned());
    }
    Some(trace)
}

/// Parses `C  [libdb.so+0x11f4]  apply+0x14` or `J 812 c2 db.Log.apply(J)V (9 bytes) @ 0x7f04 [0x7f00+0x4]`.
fn parse_problematic_frame(text: &str) -> Option<Frame> {
    if text.starts_with(['J', 'j']) {
        // Keep only the method name, because the JIT's compilation ID and offset vary between runs.
        let method = text.split_once('(')?.0.rsplit(' ').next()?;
        return Some(Frame { function: short_method(method).to_owned(), ..Frame::default() });
    }
    let (module, symbol) = text.split_once('[')?.1.split_once(']')?;
    if let Some((name, offset)) = symbol.trim().rsplit_once('+') {
        let location = Some(format!("offset {offset}"));
        return Some(Frame { function: short_function(name), location, is_runtime: false });
    }
    // Remove digits, because JNI libraries are often extracted to a temporary file with a random number in
    // its name.
    let (file, offset) = module.rsplit_once('+')?;
    let file = file.replace(|c: char| c.is_ascii_digit(), "");
    Some(Frame { function: format!("{file}+{offset}"), ..Frame::default() })
}
