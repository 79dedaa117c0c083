//! Stack frames of native code, as glibc, gdb, glog and the sanitizers print them.

mod handler;
mod stored;

use self::handler::TRAMPOLINES;
use super::lines::{Line, is_number};
use super::trace::{Frame, MAX_GAP, Trace, file_name, find_line};

const RUNTIME_MODULES: [&str; 13] = [
    "libc.",
    "libc-",
    "libc++",
    "libpthread",
    "libstdc++",
    "libgcc",
    "libm.",
    "libasan",
    "libtsan",
    "libubsan",
    "libjemalloc",
    "ld-",
    "linux-vdso",
];
const RUNTIME_SOURCES: [&str; 6] =
    ["sysdeps/", "nptl/", "/libsanitizer/", "/compiler-rt/", "/include/c++/", "/malloc.c"];
const RUNTIME_PREFIXES: [&str; 6] =
    ["__", "std::", "operator new", "operator delete", "_Unwind_", "google::"];
const RUNTIME_FUNCTIONS: &str = "_start abort raise gsignal pthread_kill start_thread clone clone3 malloc calloc \
    realloc free memcpy memmove memset memcmp strlen strcmp strcpy";

/// The parts of a line that shows a frame. Any of them may be empty.
#[derive(Default)]
struct RawFrame<'a> {
    /// The position in the stack, if the frames are numbered.
    number: Option<&'a str>,
    symbol: &'a str,
    /// The offset in the symbol, or in the module if there is no symbol.
    offset: &'a str,
    module: &'a str,
    source: &'a str,
}

pub(super) fn is_frame(line: &Line) -> bool {
    parse_frame(line).is_some()
}

/// Reads the stack that starts at this line into the trace. Returns the index of the line after the stack.
pub(super) fn parse_stack(lines: &[Line], start: usize, may_have_handler: bool, trace: &mut Trace) -> usize {
    let mut stack: Vec<RawFrame<'_>> = Vec::new();
    let mut end = start;
    loop {
        // Allow other output between frames only if they are numbered. An unnumbered frame after a gap may
        // belong to another thread.
        let is_numbered = stack.last().is_some_and(|frame| frame.number.is_some());
        let limit = if is_numbered { MAX_GAP + 1 } else { 1 };
        let Some(index) = find_line(lines, end, limit, is_frame) else { break };
        let Some(frame) = parse_frame(&lines[index]) else { break };
        if is_numbered && frame.number == Some("0") {
            break;
        }
        stack.push(frame);
        end = index + 1;
    }

    // Cut the stack at `__libc_start*`. The entry point below it has no name in a stripped binary, and would
    // look like application code.
    if let Some(entry) = stack.iter().position(|frame| frame.symbol.starts_with("__libc_start")) {
        stack.truncate(entry);
    }
    let frames_below =
        |stack: &[RawFrame<'_>], count_handler_frames: fn(&[RawFrame<'_>]) -> usize| -> Vec<Frame> {
            let skipped = if may_have_handler { count_handler_frames(stack) } else { 0 };
            stack[skipped..].iter().filter_map(RawFrame::to_frame).collect()
        };
    trace.former_frames = Some(frames_below(&stack, stored::handler_count));
    stack.iter_mut().for_each(RawFrame::split_bare_offset);
    trace.frames = frames_below(&stack, handler::count);
    end
}

impl RawFrame<'_> {
    /// Splits a symbol such as `apply+1c`, whose hexadecimal offset has no `0x`.
    fn split_bare_offset(&mut self) {
        if let Some((symbol, offset)) = self.symbol.rsplit_once('+')
            && u64::from_str_radix(offset, 16).is_ok()
        {
            self.symbol = symbol;
            self.offset = offset;
        }
    }

    /// Returns the file name of the frame's executable or library, without the address or state that Redis
    /// and PostgreSQL append to their process names.
    fn module_name(&self) -> &str {
        file_name(self.module.split([' ', ':']).next().unwrap_or_default())
    }

    fn is_in_libc(&self) -> bool {
        ["libc.", "libc-", "libpthread"].iter().any(|name| self.module_name().starts_with(name))
    }

    fn is_runtime(&self) -> bool {
        let function = qualified_function(self.symbol);
        RUNTIME_MODULES.iter().any(|name| self.module_name().starts_with(name))
            || RUNTIME_SOURCES.iter().any(|directory| self.source.contains(directory))
            || RUNTIME_PREFIXES.iter().any(|prefix| function.starts_with(prefix))
            || RUNTIME_FUNCTIONS.split(' ').any(|name| name == function)
    }

    /// Converts this to a [`Frame`]. Returns `None` if the frame has no stable name, such as a bare address
    /// that ASLR changes on every run.
    fn to_frame(&self) -> Option<Frame> {
        let is_runtime = self.is_runtime();
        if self.symbol.is_empty() {
            // Drop unnamed runtime frames even if they have an offset, because offsets in libc differ between
            // machines.
            if self.offset.is_empty() || is_runtime {
                return None;
            }
            return Some(Frame {
                function: format!("{}+{}", self.module_name(), self.offset),
                ..Frame::default()
            });
        }
        let location = match (self.source, self.offset) {
            _ if is_runtime => None,
            ("", "") => None,
            ("", offset) => Some(format!("offset {offset}")),
            (source, _) => Some(file_name(source).to_owned()),
        };
        Some(Frame { function: short_function(self.symbol), location, is_runtime })
    }
}

fn parse_frame(line: &Line) -> Option<RawFrame<'_>> {
    parse_debugger_frame(line.text()).or_else(|| parse_glibc_frame(line.text()))
}

/// Parses `./server(apply+0x1c)[0x55f8]`. MariaDB prints `sql/log.cc:12(apply(int))[0x55f8]`.
fn parse_glibc_frame(text: &str) -> Option<RawFrame<'_>> {
    let (call, address) = text.strip_suffix(']')?.rsplit_once('[')?;
    if !address.starts_with("0x") {
        return None;
    }
    let call = call.trim_end();
    let (module, inside) = call.strip_suffix(')').and_then(|call| call.split_once('(')).unwrap_or((call, ""));
    // This rejects a log message that happens to end with an address.
    if module == call && call.contains(' ') {
        return None;
    }
    let (symbol, offset) = split_offset(inside);
    let mut frame = RawFrame { symbol, offset, module, ..RawFrame::default() };
    if !module.contains(' ') && is_source_line(module) {
        frame.source = module;
    }
    // A low address is in an executable that isn't position-independent, so it is the same on every run.
    if inside.is_empty() && address.len() <= "0x12345678".len() {
        frame.offset = address;
    }
    Some(frame)
}

/// Parses `#1 0x55d2 in apply (n=1) at log.c:12`, `#1 0x55d2 (/srv/server+0x3220)` or `@ 0x55d2 apply()`.
fn parse_debugger_frame(text: &str) -> Option<RawFrame<'_>> {
    let (label, rest) = text.split_once(' ')?;
    let number = label.strip_prefix('#').filter(|number| is_number(number));
    let mut rest = rest.trim_start();
    let has_address = rest.starts_with("0x");
    if number.is_none() && !(label == "@" && has_address) {
        return None;
    }
    if has_address {
        rest = rest.split_once(' ').map_or("", |(_address, rest)| rest.trim_start());
    }
    rest = rest.strip_prefix("in ").unwrap_or(rest);
    rest = rest.split_once(" (BuildId: ").map_or(rest, |(before, _)| before);

    // Remove the module and the source line from the end, which leaves the symbol.
    let mut frame = RawFrame { number, ..RawFrame::default() };
    if let Some((before, module)) = rest.rsplit_once(" from ") {
        frame.module = module;
        rest = before;
    } else if let Some((before, inside)) = rest.strip_suffix(')').and_then(|rest| rest.rsplit_once('('))
        && inside.contains("+0x")
    {
        (frame.module, frame.offset) = split_offset(inside);
        rest = before.trim_end();
    }
    if let Some((before, source)) = rest.rsplit_once(' ')
        && is_source_line(source)
    {
        frame.source = source;
        rest = before.strip_suffix(" at").unwrap_or(before);
    }
    // This rejects a numbered list, such as `#1 connected`.
    if !has_address && frame.module.is_empty() && frame.source.is_empty() && !TRAMPOLINES.contains(&rest) {
        return None;
    }
    if !["??", "(unknown)", "<null>"].iter().any(|unknown| rest.starts_with(unknown)) && !rest.is_empty() {
        (frame.symbol, frame.offset) = split_offset(rest);
    }
    Some(frame)
}

fn is_source_line(word: &str) -> bool {
    word.rsplit_once(':').is_some_and(|(path, number)| path.contains('.') && is_number(number))
}

/// Splits `apply+0x1c` or `apply+28`.
fn split_offset(symbol: &str) -> (&str, &str) {
    let is_offset = |offset: &str| offset.starts_with("0x") || is_number(offset);
    symbol.rsplit_once('+').filter(|(_, offset)| is_offset(offset)).unwrap_or((symbol, ""))
}

/// Shortens `db::Index<int>::load(int)` to `Index::load`.
pub(super) fn short_function(symbol: &str) -> String {
    let name = qualified_function(symbol);
    name.rmatch_indices("::").nth(1).map_or(&*name, |(index, _)| &name[index + 2..]).to_owned()
}

/// Demangles a symbol, and removes its return type, template arguments and parameters.
fn qualified_function(symbol: &str) -> String {
    if let Some(mangled) = symbol.strip_prefix("_Z") {
        return demangle(mangled).unwrap_or_else(|| symbol.to_owned());
    }
    let mut name = String::new();
    let mut depth = 0_usize;
    for c in symbol.replace("(anonymous namespace)::", "").chars() {
        match c {
            '<' => depth += 1,
            '>' => depth = depth.saturating_sub(1),
            '(' if depth == 0 => break,
            _ if depth == 0 => name.push(c),
            _ => {}
        }
    }
    let name = name.trim();
    let name = if name.contains("operator") { name } else { name.rsplit(' ').next().unwrap_or(name) };
    name.trim_matches(':').to_owned()
}

/// Extracts the qualified name from a symbol in the Itanium C++ ABI, for example `db::Index::load` from
/// `N2db5IndexIiE4loadEi`. The result only has to be readable and repeatable, so rare encodings are ignored.
fn demangle(mangled: &str) -> Option<String> {
    let is_nested = mangled.starts_with('N');
    let mut rest = mangled.trim_start_matches(['N', 'K', 'L']);
    let mut parts = if rest.starts_with('S') { vec!["std"] } else { Vec::new() };
    let mut depth = 0_usize;
    while let Some(c) = rest.chars().next() {
        // An identifier is prefixed with its length, as in `5Index`.
        if c.is_ascii_digit() {
            let digits = rest.find(|c: char| !c.is_ascii_digit())?;
            let (identifier, after) = rest[digits..].split_at_checked(rest[..digits].parse().ok()?)?;
            rest = after;
            if depth == 0 {
                parts.push(identifier);
            }
            if !is_nested {
                break;
            }
            continue;
        }
        rest = &rest[c.len_utf8()..];
        match c {
            // Constructors, destructors and operators have no identifier.
            'C' | 'D' | 'E' if depth == 0 => break,
            'I' | 'N' | 'J' | 'F' | 'X' => depth += 1,
            'E' => depth -= 1,
            // Skip literals and back references, whose digits would be mistaken for a length.
            'L' if depth > 0 => rest = rest.split_once('E')?.1,
            'S' | 'T' if rest.starts_with(|c: char| c.is_ascii_digit()) => rest = rest.split_once('_')?.1,
            _ => {}
        }
    }
    (!parts.is_empty()).then(|| parts.join("::"))
}
