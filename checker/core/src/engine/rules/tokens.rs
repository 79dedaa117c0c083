//! Checks key-value histories of get, put and append without a search, if each written string (a *token*)
//! identifies the op that wrote it.
//!
//! The result of a get can then be parsed as a list of ops: an optional put, followed by consecutive appends.
//! Each token defines a cluster, which consists of its op and the gets whose results end with it. The longest
//! gets link the clusters into blocks, which [`super::chain`] orders. Each block begins with a put or with
//! the empty string. An append that no get observed could follow any block, so it forms its own block.
//!
//! Parsing is unambiguous if no token is a prefix of another. That holds, for example, if each token contains
//! an op number and ends with a delimiter. Most gets need no parsing: every get of a block must be a prefix
//! of the longest, which a byte comparison can check.
//!
//! If tokens repeat, a get may not identify the ops that it saw. The rule can still decide two cases:
//!
//! - The rule applies as usual up to the first repeated token. A contradiction in that prefix makes the whole
//!   history invalid.
//! - A linearization can be guessed, by assigning each token to an op that is consistent with real time and
//!   with the tokens parsed so far. If the guess yields a linearization, the history is valid. Otherwise, the
//!   general search must decide.
//!
//! Some contradictions don't depend on the order:
//!
//! - A result contains data that no op wrote, a put that is not at the start, or the same op twice.
//! - Two results begin with the same put, but neither is a prefix of the other.
//! - Two blocks contain the same append.

use rustc_hash::{FxBuildHasher, FxHashMap};
use smallvec::SmallVec;

use super::NONE;
use super::chain::{Chain, Cluster, Evidence};
use super::zone::{NEVER, line};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Rule, Ruling};
use crate::evidence::certificate::small;
use crate::kv::{Kv, Op, Ret};
use crate::span::Span;
use crate::testing::Mutant;

pub(crate) const RULE: Rule<Kv> =
    Rule { name: "tokens", assumes: "every piece of text tells which op it came from", decide };

fn decide(_: &Kv, spans: &[Span<'_, Op>], meter: &Meter, mutant: Mutant) -> Result<Ruling, Stop> {
    let _reserved = Reserved::new(meter, spans.len(), Chain::BYTES + Tokens::BYTES)?;
    let Some(tokens) = Tokens::from_spans(spans) else { return Ok(Ruling::Declined) };
    let ruling = decide_unambiguous(spans, &tokens, meter, mutant)?;
    let (Ruling::Contradiction(_), Some(repeats)) = (&ruling, tokens.repeat_from) else { return Ok(ruling) };
    let before = until(spans, repeats);
    let Some(tokens) = Tokens::from_spans(&before) else { return Ok(Ruling::Declined) };
    match decide_unambiguous(&before, &tokens, meter, mutant)? {
        Ruling::Order(_) => Ok(Ruling::Declined),
        ruling => Ok(ruling),
    }
}

/// Truncates the history before `line`. Ops that had not completed by then become open.
fn until<'a>(spans: &[Span<'a, Op>], line: u64) -> Vec<Span<'a, Op>> {
    let begun = spans.iter().take_while(|span| span.from() < line);
    begun.map(|span| if span.end() < line { *span } else { span.opened() }).collect()
}

/// Checks the history on the assumption that each token identifies one op.
fn decide_unambiguous(
    spans: &[Span<'_, Op>],
    tokens: &Tokens<'_>,
    meter: &Meter,
    mutant: Mutant,
) -> Result<Ruling, Stop> {
    let Some(mut reading) = Reading::new(spans, tokens, mutant) else { return Ok(Ruling::Declined) };
    for (number, span) in (0..).zip(spans) {
        if number % (1 << 10) == 0 {
            meter.check(0)?;
        }
        if let Some(Ret::Value(text)) = span.ret()
            && let Err(contradiction) = reading.read(number, text)
        {
            return Ok(contradiction);
        }
    }
    let chain = &reading.chain;
    Ok(match chain.order_all(mutant) {
        Ok(order) => Ruling::Order(order),
        Err(conflict) => Evidence::from_chain(chain, spans).conflict(&conflict).ruling(),
    })
}

/// The cluster of the initial empty string.
const EMPTY: u32 = 0;

/// The tokens that were put or appended. No token is a proper prefix of another.
struct Tokens<'s> {
    /// The clusters of the ops that wrote each token, in invocation order.
    clusters: FxHashMap<&'s [u8], SmallVec<u32, 2>>,
    /// The distinct token lengths, in ascending order.
    lengths: Vec<usize>,
    /// The line of the first op that repeats a token.
    repeat_from: Option<u64>,
}

impl<'s> Tokens<'s> {
    /// The bytes needed per op: one entry in a hash table that may be half empty.
    const BYTES: usize = 2 * (16 + size_of::<SmallVec<u32, 2>>());

    /// Collects the tokens. Returns `None` if a token is empty or is a proper prefix of another.
    fn from_spans(spans: &'s [Span<'_, Op>]) -> Option<Tokens<'s>> {
        let clusters = FxHashMap::with_capacity_and_hasher(spans.len(), FxBuildHasher);
        let mut tokens = Tokens { clusters, lengths: Vec::new(), repeat_from: None };
        let asked = spans.iter().filter_map(|span| Some((span, written(span)?)));
        for (cluster, (span, text)) in (EMPTY + 1..).zip(asked) {
            if text.is_empty() {
                return None;
            }
            let same = tokens.clusters.entry(text.as_bytes()).or_default();
            same.push(cluster);
            if same.len() > 1 {
                tokens.repeat_from.get_or_insert(span.from());
            } else if let Err(place) = tokens.lengths.binary_search(&text.len()) {
                tokens.lengths.insert(place, text.len());
            }
        }
        let ambiguous = tokens.clusters.keys().any(|text| {
            let shorter = tokens.lengths.iter().take_while(|&&length| length < text.len());
            { shorter }.any(|&length| tokens.clusters.contains_key(&text[..length]))
        });
        (!ambiguous).then_some(tokens)
    }

    /// Finds the token at the start of `text`, and returns its candidate clusters and its length.
    fn first_of(&self, text: &[u8]) -> Option<(&[u32], usize)> {
        let lengths = self.lengths.iter().take_while(|&&length| length <= text.len());
        { lengths }.find_map(|&length| Some((&self.clusters.get(&text[..length])?[..], length)))
    }
}

fn written<'s>(span: &'s Span<'_, Op>) -> Option<&'s str> {
    match &span.attempt.op {
        Op::Get => None,
        Op::Put(text) | Op::Append(text) => Some(text),
    }
}

/// Parses the results of gets and links their tokens into a chain.
struct Reading<'s, 'a> {
    spans: &'s [Span<'a, Op>],
    tokens: &'s Tokens<'s>,
    chain: Chain,
    /// For each put, and for the initial empty string, the longest result of a get that starts from it. Keyed
    /// by cluster ID.
    longest: FxHashMap<u32, Longest<'s>>,
    mutant: Mutant,
}

/// The longest string that a get returned after a given put, split into the tokens (written strings) that it
/// consists of.
#[derive(Default)]
struct Longest<'s> {
    text: &'s [u8],
    /// The end offset and the cluster of each token, in ascending order of offset.
    ends: Vec<(usize, u32)>,
}

impl<'s, 'a> Reading<'s, 'a> {
    /// Creates a cluster for each put and append. Returns `None` if a line number doesn't fit in 32 bits.
    fn new(spans: &'s [Span<'a, Op>], tokens: &'s Tokens<'s>, mutant: Mutant) -> Option<Reading<'s, 'a>> {
        let mut chain = Chain { of: vec![NONE; spans.len()], clusters: vec![Cluster::BEGINNING] };
        for (number, span) in (0..).zip(spans) {
            let made = line(span.from())?;
            let to = span.to().map_or(Some(NEVER), line)?;
            if written(span).is_some() {
                chain.of[number as usize] = small(chain.clusters.len());
                let mut cluster = Cluster { writer: number, made, ..Cluster::EMPTY };
                cluster.add(number, made, to);
                chain.clusters.push(cluster);
            }
        }
        Some(Reading { spans, tokens, chain, longest: FxHashMap::default(), mutant })
    }

    /// Parses the result of a get, or returns a contradiction.
    fn read(&mut self, get: u32, text: &'s str) -> Result<(), Ruling> {
        let text = text.as_bytes();
        let (first, length) = match self.tokens.first_of(text) {
            Some((clusters, length)) => self.first_put(get, clusters).map_or((EMPTY, 0), |put| (put, length)),
            None if text.is_empty() => (EMPTY, 0),
            None => return Err(self.unreadable(get)),
        };
        let known = self.longest.remove(&first).unwrap_or_default();
        let known = if known.ends.is_empty() {
            Longest { text: &text[..length], ends: vec![(length, first)] }
        } else {
            known
        };
        let longest = self.follow(get, text, known)?;
        let seen = longest.ends.binary_search_by_key(&text.len(), |&(end, _)| end);
        // If no boundary matches, the result ends in the middle of a token.
        let Ok(place) = seen else { return Err(self.unreadable(get)) };
        self.add_get(get, longest.ends[place].1);
        self.longest.insert(first, longest);
        Ok(())
    }

    /// Compares a get's result with `known`, the longest result so far that starts with the same put. Returns
    /// the longer result after linking its new tokens, or a contradiction if neither is a prefix of the
    /// other.
    fn follow(&mut self, get: u32, text: &'s [u8], known: Longest<'s>) -> Result<Longest<'s>, Ruling> {
        let common = known.text.len().min(text.len());
        if known.text[..common] != text[..common] && !self.mutant.is(Mutant::ComparesOnlyLengths) {
            return Err(self.disagree(get, text, &known));
        }
        if text.len() <= common {
            return Ok(known);
        }
        let Longest { mut ends, .. } = known;
        let (mut at, mut before) = *ends.last().expect("`known` has at least one piece");
        ends.reserve((text.len() - at) / self.tokens.lengths.last().copied().unwrap_or(1));
        while at < text.len() {
            let Some((pieces, length)) = self.tokens.first_of(&text[at..]) else {
                return Err(self.unreadable(get));
            };
            at += length;
            let piece = self.append_after(get, before, pieces);
            self.link(get, before, piece)?;
            ends.push((at, piece));
            before = piece;
        }
        Ok(Longest { text, ends })
    }

    /// Returns the put that a get's result starts with, or `None` if it starts with an append. Among several
    /// candidates, prefers the last put that was invoked before the get completed.
    fn first_put(&self, get: u32, clusters: &[u32]) -> Option<u32> {
        let mut puts = clusters.iter().copied().filter(|&cluster| self.is_put(cluster));
        let first = puts.next()?;
        let end = self.spans[get as usize].end();
        let begun = |&put: &u32| self.writer(put).from() < end;
        Some(puts.rfind(begun).unwrap_or(first))
    }

    /// Chooses the first unused append in `pieces` that can follow `before`. Falls back to the first
    /// candidate.
    fn append_after(&self, get: u32, before: u32, pieces: &[u32]) -> u32 {
        let [first, .., _] = *pieces else { return pieces[0] };
        let earliest = if before == EMPTY { 0 } else { self.writer(before).from() };
        let end = self.spans[get as usize].end();
        let can = |&piece: &u32| {
            let writer = self.writer(piece);
            let unused = self.chain.clusters[piece as usize].before == NONE && !self.is_put(piece);
            unused && writer.end() > earliest && writer.from() < end
        };
        pieces.iter().copied().find(can).unwrap_or(first)
    }

    /// Records that a get shows `piece` directly after `before`.
    fn link(&mut self, get: u32, before: u32, piece: u32) -> Result<(), Ruling> {
        let cluster = &mut self.chain.clusters[piece as usize];
        if cluster.before != NONE || self.is_put(piece) {
            // This is a contradiction: an append can follow only one token, and a put would have erased the
            // tokens before it.
            return Err(self.duplicate(get, piece));
        }
        self.chain.clusters[piece as usize].before = before;
        self.chain.clusters[before as usize].after = piece;
        self.chain.clusters[piece as usize].shown_by = get;
        if self.chain.clusters[before as usize].shown_by == NONE {
            self.chain.clusters[before as usize].shown_by = get;
        }
        Ok(())
    }

    fn is_put(&self, cluster: u32) -> bool {
        matches!(self.writer(cluster).attempt.op, Op::Put(_))
    }

    fn writer(&self, cluster: u32) -> &'s Span<'a, Op> {
        &self.spans[self.chain.clusters[cluster as usize].writer as usize]
    }

    /// Records that a get's result ends with this cluster's token.
    fn add_get(&mut self, get: u32, cluster: u32) {
        let span = &self.spans[get as usize];
        let lines = line(span.from()).zip(span.to().and_then(line));
        let (from, to) = lines.expect("Reading::new checked all lines");
        self.chain.of[get as usize] = cluster;
        self.chain.clusters[cluster as usize].add(get, from, to);
    }

    /// Builds the contradiction for a result that can't be parsed into tokens. The get alone is enough
    /// evidence.
    fn unreadable(&self, get: u32) -> Ruling {
        Evidence::from_chain(&self.chain, self.spans).op(get).ruling()
    }

    /// Builds the contradiction for a result that contains an already used token, or a put that is not at the
    /// start.
    fn duplicate(&self, get: u32, piece: u32) -> Ruling {
        let pieces = self.pieces(get);
        let evidence = Evidence::from_chain(&self.chain, self.spans).op(get).cluster(piece);
        pieces.into_iter().fold(evidence, Evidence::made).ruling()
    }

    /// Builds the contradiction for two gets whose results start from the same put (or the initial empty
    /// string), although neither is a prefix of the other.
    fn disagree(&self, get: u32, text: &[u8], known: &Longest<'_>) -> Ruling {
        let mut evidence = Evidence::from_chain(&self.chain, self.spans).op(get);
        let conflict = known.text.iter().zip(text).take_while(|(one, two)| one == two).count();
        // Include the first token of the known result that differs from this result.
        if let Some(&(_, piece)) = known.ends.iter().find(|&&(end, _)| end > conflict) {
            evidence = evidence.cluster(piece);
        }
        self.pieces(get).into_iter().fold(evidence, Evidence::made).ruling()
    }

    /// Returns the candidate clusters of the tokens in a get's result, up to the first parse failure.
    fn pieces(&self, get: u32) -> Vec<u32> {
        let Some(Ret::Value(text)) = self.spans[get as usize].ret() else { return Vec::new() };
        let mut rest = text.as_bytes();
        let mut pieces = Vec::new();
        while let Some((same, length)) = self.tokens.first_of(rest) {
            pieces.extend(same);
            rest = &rest[length..];
        }
        pieces
    }
}
