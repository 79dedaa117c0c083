//! Ruby exceptions. Many node programs for Maelstrom are written in Ruby.

use super::lines::{Line, is_number};
use super::trace::{Effect, Frame, Trace, file_name, skip_lines};

/// Parses `node.rb:3:in 'handle': no such key (KeyError)` and the lines after it that start with `from`.
pub(super) fn parse(lines: &[Line], start: usize) -> Option<Trace> {
    let text = lines[start].text();
    let (_, class) = text.strip_suffix(')')?.rsplit_once(" (")?;
    let mut frames = vec![parse_frame(text)?];

    let parse_caller = |line: &Line| parse_frame(line.text().strip_prefix("from ")?);
    let end = skip_lines(lines, start + 1, |line| parse_caller(line).is_some());
    frames.extend(lines[start + 1..end].iter().filter_map(parse_caller));

    let is_main_thread = frames.last().is_some_and(|frame| frame.function == "<main>");
    Some(Trace {
        cause: Some(class.to_owned()),
        frames,
        effect: if is_main_thread { Effect::ExitsWith(1) } else { Effect::MayContinue },
        ..Trace::spanning(start..end)
    })
}

fn parse_frame(text: &str) -> Option<Frame> {
    let (location, rest) = text.split_once(":in ")?;
    if !is_number(location.rsplit_once(':')?.1) {
        return None;
    }
    let (function, _) = rest.strip_prefix(['`', '\''])?.split_once('\'')?;
    Some(Frame {
        function: function.to_owned(),
        location: Some(file_name(location).to_owned()),
        is_runtime: location.starts_with("<internal:")
            || (location.contains("/lib/ruby/") && !location.contains("/gems/")),
    })
}
