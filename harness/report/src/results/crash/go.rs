//! Parses the output of Go panics, fatal errors and signals. A dump may list many goroutines, and normally
//! starts with the one that crashed.

use super::exit::Signal;
use super::lines::Line;
use super::trace::{Effect, Frame, MAX_GAP, Trace, file_name, find_line, skip_lines};

/// The maximum number of lines between the error and its goroutine. They may include the runtime's own stack.
const MAX_HEADER_LINES: usize = 40;
const PANIC_EXIT_CODE: i32 = 2;

/// The standard packages that appear in stacks. Other import paths without a domain belong to the
/// application.
const STANDARD_PACKAGES: &str = "bufio bytes container context encoding fmt internal io log maps math net os reflect runtime slices sort strconv \
    strings sync syscall time";
/// Logging packages whose frames are skipped when naming a crash, because they panic on behalf of their
/// callers.
const LOGGERS: [&str; 4] =
    ["go.uber.org/zap", "github.com/sirupsen/logrus", "github.com/rs/zerolog", "k8s.io/klog"];

pub(super) fn parse(lines: &[Line], start: usize) -> Option<Trace> {
    let mut trace = parse_header(&lines[start], start)?;

    // Without a goroutine dump, accept only `panic: `, because other languages also print `fatal error: `.
    let is_boundary =
        |line: &Line| is_goroutine(line) || (line.indent() == 0 && parse_header(line, 0).is_some());
    let first = find_line(lines, start + 1, MAX_HEADER_LINES, is_boundary);
    let Some(mut goroutine) = first.filter(|index| is_goroutine(&lines[*index])) else {
        trace.effect = Effect::ExitsWith(PANIC_EXIT_CODE);
        return lines[start].text().starts_with("panic: ").then_some(trace);
    };

    // For a crash in cgo, skip goroutine 0 (the system stack), and use the goroutine that called the C code.
    let is_in_cgo = lines[start..goroutine].iter().any(|line| line.text().contains("during cgo execution"));
    if is_in_cgo && lines[goroutine].text().starts_with("goroutine 0 ") {
        goroutine = find_line(lines, goroutine + 1, MAX_HEADER_LINES, is_goroutine).unwrap_or(goroutine);
    }
    let (mut frames, stack_end) = parse_stack(lines, goroutine + 1);

    // A top frame of `debug.Stack` means that the program recovered and printed the stack itself.
    if frames.first().is_some_and(|frame| frame.function == "Stack") {
        trace.effect = Effect::MayContinue;
    }
    // Drop the frames above the original panic. They are deferred functions that only re-raised it.
    if let Some(panic) =
        frames.iter().rposition(|frame| frame.is_runtime && frame.function.ends_with("panic"))
    {
        frames.drain(..=panic);
    }
    // Ignore the frames for an external signal, which interrupts the program at an arbitrary point.
    let is_external =
        trace.signal.is_some() && (!trace.is_signal_or_panic || frames.iter().all(|f| f.is_runtime));
    if !is_external {
        trace.frames = frames;
    }

    trace.evidence.end = stack_end;
    trace.end = stack_end;
    while lines.get(trace.end).is_some_and(is_goroutine) {
        trace.end = parse_stack(lines, trace.end + 1).1;
    }
    trace.end = skip_lines(lines, trace.end, is_register);
    Some(trace)
}

fn parse_header(line: &Line, index: usize) -> Option<Trace> {
    let (label, message) = line.text().split_once(": ")?;
    let mut trace =
        Trace { effect: Effect::Exits, is_signal_or_panic: true, ..Trace::spanning(index..index + 1) };
    match label {
        "fatal error" if message == "stack overflow" => trace.cause = Some(message.to_owned()),
        "panic" | "fatal error" => {
            trace.cause = Some(label.to_owned());
            message.clone_into(&mut trace.message);
        }
        "http" if message.starts_with("panic serving ") => {
            trace.cause = Some("panic".to_owned());
            trace.effect = Effect::MayContinue;
        }
        _ => {
            let signal = Signal::from_name(label)?;
            trace.signal = Some(signal);
            trace.is_signal_or_panic = signal.is_fatal();
        }
    }
    trace.headline = Some(message.to_owned());
    Some(trace)
}

fn is_goroutine(line: &Line) -> bool {
    line.text().starts_with("goroutine ") && line.text().ends_with("]:")
}

/// True for a line such as `rax    0x0`.
fn is_register(line: &Line) -> bool {
    line.text()
        .split_once(' ')
        .is_some_and(|(name, value)| name.len() <= 6 && value.trim_start().starts_with("0x"))
}

/// Reads the frames of one goroutine. Returns them with the index of the line after the last frame.
fn parse_stack(lines: &[Line], from: usize) -> (Vec<Frame>, usize) {
    let mut frames = Vec::new();
    let mut end = from;
    // Each frame has two lines: the call, and then its location.
    let is_boundary = |line: &Line| is_goroutine(line) || parse_location(line).is_some();
    while let Some(index) = find_line(lines, end, MAX_GAP + 2, is_boundary) {
        let Some(location) = parse_location(&lines[index]) else { break };
        let call = lines[index - 1].text();
        if !call.starts_with("created by ") {
            frames.push(parse_frame(call, location));
        }
        end = index + 1;
    }
    (frames, end)
}

/// Parses `/src/store/log.go:12 +0x1d`.
fn parse_location(line: &Line) -> Option<&str> {
    let text = line.text();
    let location =
        text.split_once(" +0x").or_else(|| text.split_once(" fp=")).map_or(text, |(before, _)| before);
    let (path, number) = location.rsplit_once(':')?;
    let is_source = [".go", ".s", "<autogenerated>"].iter().any(|extension| path.ends_with(extension));
    (is_source && number.parse::<u32>().is_ok()).then(|| file_name(location))
}

/// Parses `example.com/db/store.(*Log).apply(0xc000, {0x1, 0x2})` into `Log.apply`.
fn parse_frame(call: &str, location: &str) -> Frame {
    let path = call.rsplit_once('(').map_or(call, |(path, _arguments)| path);
    let root = path.split(['/', '.']).next().unwrap_or(path);
    let is_standard = path == "panic" || STANDARD_PACKAGES.split(' ').any(|package| package == root);
    let name = file_name(path);
    let name = name.split_once('.').map_or(name, |(_package, name)| name);
    Frame {
        function: name.replace("[...]", "").replace(['(', '*', ')'], ""),
        location: Some(location.to_owned()),
        is_runtime: is_standard || LOGGERS.iter().any(|logger| path.starts_with(logger)),
    }
}
