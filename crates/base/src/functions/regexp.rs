//! `REGEXP`.
//!
//! Matching takes time in proportion to the text's length times the pattern's *positions*: the characters and classes
//! that it has once its repetitions are written out. The compiled size bounds that number, but a Unicode class such as
//! `\w` takes 50 KB for one position. So a pattern with few positions may be larger.

use std::collections::VecDeque;
use std::sync::Mutex;

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};
use rusqlite::Result;
use rusqlite::functions::Context;
use rusqlite::types::Value;

use super::call::{Scalar, failure, text};
use super::memory::Charge;

const MAX_PATTERN_BYTES: usize = 50_000;
/// The limits on the compiled size that are tried in turn. The first that fits counts as the pattern's memory.
const SIZES: [usize; 3] = [256 << 10, 4 << 20, 32 << 20];
/// A pattern of the last size may have so many positions.
const MAX_POSITIONS: usize = 1000;
/// Compiling a large pattern takes up to a second, which a CHECK would spend on each INSERT.
const CACHED_PATTERNS: usize = 4;

pub(super) const ALL: &[Scalar] =
    &[("regexp", 2, |call| matches(call, false)), ("regexpi", 2, |call| matches(call, true))];

#[derive(Clone)]
struct Pattern {
    regex: Regex,
    ignores_case: bool,
    size: usize,
}

/// The latest patterns that exceed the first size.
static CACHE: Mutex<VecDeque<Pattern>> = Mutex::new(VecDeque::new());

fn matches(call: &Context<'_>, ignores_case: bool) -> Result<Value> {
    // SQLite keeps a constant pattern for the rest of the statement.
    let kept = match call.get_aux::<(Regex, Charge)>(0)? {
        Some(kept) => kept,
        None => {
            let Pattern { regex, size, .. } = cached(&text(call, 0), ignores_case)?;
            call.set_aux(0, (regex, Charge::of(size)?))?
        }
    };
    Ok(kept.0.is_match(&text(call, 1)).into())
}

fn cached(source: &str, ignores_case: bool) -> Result<Pattern> {
    let cache = || CACHE.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
    let is_wanted = |it: &&Pattern| it.ignores_case == ignores_case && it.regex.as_str() == source;
    if let Some(pattern) = cache().iter().find(is_wanted) {
        return Ok(pattern.clone());
    }
    let pattern = compile(source, ignores_case)?;
    if pattern.size > SIZES[0] {
        let mut cache = cache();
        cache.push_front(pattern.clone());
        cache.truncate(CACHED_PATTERNS);
    }
    Ok(pattern)
}

fn compile(source: &str, ignores_case: bool) -> Result<Pattern> {
    if source.len() > MAX_PATTERN_BYTES {
        return Err(failure(format!("a REGEXP pattern may have {MAX_PATTERN_BYTES} bytes")));
    }
    let has_few_positions =
        || regex_syntax::parse(source).is_ok_and(|hir| positions(&hir) <= MAX_POSITIONS);
    let [small, medium, large] = SIZES;
    let mut size = small;
    loop {
        match RegexBuilder::new(source).case_insensitive(ignores_case).size_limit(size).build() {
            Ok(regex) => return Ok(Pattern { regex, ignores_case, size }),
            Err(regex::Error::CompiledTooBig(_)) if size == small => size = medium,
            Err(regex::Error::CompiledTooBig(_)) if size == medium && has_few_positions() => {
                size = large;
            }
            Err(error) => return Err(refused(&error)),
        }
    }
}

/// The parser bounds the depth.
fn positions(hir: &Hir) -> usize {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) | HirKind::Class(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Capture(group) => positions(&group.sub),
        HirKind::Repetition(it) => {
            positions(&it.sub).saturating_mul(it.max.unwrap_or(it.min).max(1) as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(positions).fold(0, usize::saturating_add)
        }
    }
}

fn refused(error: &regex::Error) -> rusqlite::Error {
    // The lines before the last repeat the pattern.
    let explanation = error.to_string();
    let reason = explanation.lines().last().unwrap_or_default().trim_start_matches("error: ");
    failure(format!("the REGEXP pattern is refused: {reason}"))
}
