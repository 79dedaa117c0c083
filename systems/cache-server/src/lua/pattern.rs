//! An interruptible matcher for Lua 5.1 patterns (reference manual, section 5.4.1).
//!
//! A pattern such as `(.-),(.-),(.-);` can backtrack for polynomial time. Lua's matcher is a single C call,
//! during which no hook runs. This matcher counts its steps and regularly checks whether it may continue.
//!
//! Patterns have no alternation, so a pattern is a list of items, and the only choice is how often an item
//! repeats. Backtracking points are kept on a stack, at most one per item.

use std::ops::Range;

use mlua::{Error, Result};
use smallvec::SmallVec;

/// The longest pattern, in bytes. It bounds the cost of one step.
const MAX_PATTERN: usize = 4096;
/// The maximum number of captures, as in Lua.
const MAX_CAPTURES: usize = 32;
/// The number of steps between checks for interruption.
const STEPS: usize = 10_000;

/// A character class, which matches one byte.
#[derive(Clone, Copy)]
enum Class<'a> {
    Any,
    Byte(u8),
    /// The byte after a `%`: either a named class such as `%d`, or an escaped literal.
    Escaped(u8),
    /// The bytes between `[` and `]`.
    Set(&'a [u8]),
}

#[derive(Clone, Copy)]
enum Item<'a> {
    One(Class<'a>),
    /// `?`, `*` or `+`: matches the class as often as possible, within these bounds.
    Greedy {
        class: Class<'a>,
        min: usize,
        max: usize,
    },
    /// `-`: matches the class as few times as possible.
    Lazy(Class<'a>),
    /// The start and the end of the capture with this index.
    Open(usize),
    Close(usize),
    /// `()`: captures the current position.
    Position(usize),
    /// `%1` to `%9`: a backreference to an earlier capture.
    Repeat(usize),
    /// `%bxy`: a balanced run from the opening byte `x` to the closing byte `y`.
    Balanced(u8, u8),
    /// `%f[set]`: matches where the previous byte isn't in the set and the next byte is.
    Frontier(Class<'a>),
    /// `$`: matches at the end of the string.
    End,
    /// The rest of the pattern is malformed. As in Lua, the error is only raised if matching gets this far.
    Invalid(&'static str),
}

/// A captured part of the text, or a captured offset.
#[derive(Clone)]
pub(crate) enum Capture {
    Text(Range<usize>),
    Position(usize),
}

/// Searches a string for a pattern.
pub(crate) struct Matcher<'a> {
    text: &'a [u8],
    items: SmallVec<Item<'a>, 16>,
    /// The captures of the last match.
    pub(crate) captures: SmallVec<Capture, 4>,
    is_anchored: bool,
    /// The backtracking stack: each repeated item's index, and the range that it currently matches.
    choices: SmallVec<(usize, Range<usize>), 8>,
    steps: usize,
    may_go_on: fn() -> Result<()>,
}

impl Class<'_> {
    fn contains(self, byte: u8) -> bool {
        match self {
            Class::Any => true,
            Class::Byte(wanted) => byte == wanted,
            Class::Escaped(name) => is_in_named(name, byte),
            Class::Set([b'^', set @ ..]) => !is_in_set(set, byte),
            Class::Set(set) => is_in_set(set, byte),
        }
    }
}

fn is_in_named(name: u8, byte: u8) -> bool {
    let is_in = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return byte == name,
    };
    // An uppercase letter negates the class. For example, `%D` matches any non-digit.
    is_in != name.is_ascii_uppercase()
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_in, rest) = match set {
            [] => return false,
            [b'%', name, rest @ ..] => (is_in_named(*name, byte), rest),
            // Match a Lua quirk: in a set such as `[!-%%]`, the range consumes the first `%`, and the second
            // escapes the closing `]`.
            [b'%'] => return byte == b']',
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [single, rest @ ..] => (byte == *single, rest),
        };
        if is_in {
            return true;
        }
        set = rest;
    }
}

/// A parsed part of a pattern and the rest, or why the pattern is malformed.
type Parsed<'a, T> = std::result::Result<(T, &'a [u8]), &'static str>;

fn parse_class(pattern: &[u8]) -> Parsed<'_, Class<'_>> {
    match pattern {
        [] | [b'%'] => Err("malformed pattern (ends with '%')"),
        [b'%', name, rest @ ..] => Ok((Class::Escaped(*name), rest)),
        [b'.', rest @ ..] => Ok((Class::Any, rest)),
        [b'[', rest @ ..] => {
            // Find the closing `]`. Skip the set's first member, which may be a literal `]`.
            let mut end = usize::from(rest.starts_with(b"^"));
            loop {
                let member = rest.get(end).ok_or("malformed pattern (missing ']')")?;
                end += if *member == b'%' { 2 } else { 1 };
                if rest.get(end) == Some(&b']') {
                    return Ok((Class::Set(&rest[..end]), &rest[end + 1..]));
                }
            }
        }
        [byte, rest @ ..] => Ok((Class::Byte(*byte), rest)),
    }
}

/// Numbers the captures while a pattern is parsed.
#[derive(Default)]
struct Parser {
    count: usize,
    unclosed: SmallVec<usize, 4>,
}

impl Parser {
    fn item<'a>(&mut self, pattern: &'a [u8]) -> Parsed<'a, Item<'a>> {
        Ok(match pattern {
            [b'(', ..] if self.count == MAX_CAPTURES => return Err("too many captures"),
            [b'(', b')', rest @ ..] => {
                self.count += 1;
                (Item::Position(self.count - 1), rest)
            }
            [b'(', rest @ ..] => {
                self.unclosed.push(self.count);
                self.count += 1;
                (Item::Open(self.count - 1), rest)
            }
            [b')', rest @ ..] => (Item::Close(self.unclosed.pop().ok_or("invalid pattern capture")?), rest),
            [b'$'] => (Item::End, &[]),
            [b'%', b'b', open, close, rest @ ..] => (Item::Balanced(*open, *close), rest),
            [b'%', b'b', ..] => return Err("unbalanced pattern"),
            [b'%', b'f', b'[', ..] => {
                let (set, rest) = parse_class(&pattern[2..])?;
                (Item::Frontier(set), rest)
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
            [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                let index = usize::from(digit.wrapping_sub(b'1'));
                if index >= self.count || self.unclosed.contains(&index) {
                    return Err("invalid capture index");
                }
                (Item::Repeat(index), rest)
            }
            _ => match parse_class(pattern)? {
                (class, [b'?', rest @ ..]) => (Item::Greedy { class, min: 0, max: 1 }, rest),
                (class, [b'*', rest @ ..]) => (Item::Greedy { class, min: 0, max: usize::MAX }, rest),
                (class, [b'+', rest @ ..]) => (Item::Greedy { class, min: 1, max: usize::MAX }, rest),
                (class, [b'-', rest @ ..]) => (Item::Lazy(class), rest),
                (class, rest) => (Item::One(class), rest),
            },
        })
    }
}

/// Truncates a pattern at its first zero byte, as Lua 5.1 does.
pub(crate) fn until_zero(pattern: &[u8]) -> &[u8] {
    &pattern[..memchr::memchr(0, pattern).unwrap_or(pattern.len())]
}

impl<'a> Matcher<'a> {
    /// Compiles a pattern. If `may_anchor` is true, a leading `^` anchors it to the start of the search. An
    /// error from `may_go_on` aborts the search.
    pub(crate) fn new(
        text: &'a [u8],
        pattern: &'a [u8],
        may_anchor: bool,
        may_go_on: fn() -> Result<()>,
    ) -> Result<Matcher<'a>> {
        if pattern.len() > MAX_PATTERN {
            return Err(Error::runtime("pattern too complex"));
        }
        let is_anchored = may_anchor && pattern.starts_with(b"^");
        let mut rest = &until_zero(pattern)[usize::from(is_anchored)..];
        let (mut parser, mut items) = (Parser::default(), SmallVec::new());
        while !rest.is_empty() {
            let (item, after) = parser.item(rest).unwrap_or_else(|why| (Item::Invalid(why), &[]));
            items.push(item);
            rest = after;
        }
        if !parser.unclosed.is_empty() {
            items.push(Item::Invalid("unfinished capture"));
        }
        let captures = SmallVec::from_elem(Capture::Position(0), parser.count);
        Ok(Matcher { text, items, captures, is_anchored, choices: SmallVec::new(), steps: 0, may_go_on })
    }

    pub(crate) fn is_anchored(&self) -> bool {
        self.is_anchored
    }

    /// The first match that begins at this offset or later.
    pub(crate) fn search(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        for start in from..=self.text.len() {
            if let Some(end) = self.match_at(start)? {
                return Ok(Some(start..end));
            }
            if self.is_anchored {
                break;
            }
        }
        Ok(None)
    }

    /// Counts steps, and periodically checks for interruption.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps < STEPS {
            return Ok(());
        }
        self.steps = 0;
        (self.may_go_on)()
    }

    /// Tries to match the whole pattern at `start`, and returns the end of the match.
    fn match_at(&mut self, start: usize) -> Result<Option<usize>> {
        self.choices.clear();
        let (mut index, mut at) = (0, start);
        while index < self.items.len() {
            self.spend(1)?;
            let matched = self.advance(index, at)?.map(|end| (index, end));
            let Some((done, end)) = matched.or_else(|| self.backtrack()) else { return Ok(None) };
            (index, at) = (done + 1, end);
        }
        Ok(Some(at))
    }

    fn has(&self, class: Class<'_>, at: usize) -> bool {
        self.text.get(at).is_some_and(|byte| class.contains(*byte))
    }

    /// Matches one item at this offset, and returns where it ends.
    fn advance(&mut self, index: usize, at: usize) -> Result<Option<usize>> {
        match self.items[index] {
            Item::One(class) => return Ok(self.has(class, at).then_some(at + 1)),
            Item::Greedy { class, min, max } => {
                let mut end = at;
                while end - at < max && self.has(class, end) {
                    self.spend(1)?;
                    end += 1;
                }
                if end - at < min {
                    return Ok(None);
                }
                self.choices.push((index, at..end));
                return Ok(Some(end));
            }
            Item::Lazy(_) => self.choices.push((index, at..at)),
            Item::Open(capture) => self.captures[capture] = Capture::Text(at..at),
            Item::Close(capture) => {
                if let Capture::Text(range) = &mut self.captures[capture] {
                    range.end = at;
                }
            }
            Item::Position(capture) => self.captures[capture] = Capture::Position(at),
            Item::Repeat(capture) => {
                let Capture::Text(range) = self.captures[capture].clone() else { return Ok(None) };
                self.spend(range.len())?;
                return Ok(self.text[at..]
                    .starts_with(&self.text[range.clone()])
                    .then_some(at + range.len()));
            }
            Item::Balanced(open, close) => return self.balanced(open, close, at),
            Item::Frontier(set) => {
                // Both ends of the text count as a zero byte.
                let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
                let after = self.text.get(at).copied().unwrap_or(0);
                return Ok((!set.contains(before) && set.contains(after)).then_some(at));
            }
            Item::End => return Ok((at == self.text.len()).then_some(at)),
            Item::Invalid(why) => return Err(Error::runtime(why)),
        }
        Ok(Some(at))
    }

    fn balanced(&mut self, open: u8, close: u8, at: usize) -> Result<Option<usize>> {
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1_usize;
        for next in at + 1..self.text.len() {
            self.spend(1)?;
            if self.text[next] == close {
                depth -= 1;
            } else if self.text[next] == open {
                depth += 1;
            }
            if depth == 0 {
                return Ok(Some(next + 1));
            }
        }
        Ok(None)
    }

    /// Backtracks to the latest item that can match another length. Returns its index and new end offset.
    fn backtrack(&mut self) -> Option<(usize, usize)> {
        loop {
            let (index, taken) = self.choices.pop()?;
            let end = match self.items[index] {
                Item::Greedy { min, .. } if taken.len() > min => taken.end - 1,
                Item::Lazy(class) if self.has(class, taken.end) => taken.end + 1,
                _ => continue,
            };
            self.choices.push((index, taken.start..end));
            return Some((index, end));
        }
    }
}
