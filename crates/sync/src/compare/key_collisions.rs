//! Detects keys that are distinct in A and equal under B's case-insensitive collation.
//!
//! The check runs before any write. Otherwise the second row would be held with an error that its values do not
//! explain.
//!
//! Left out: equivalences other than case and trailing blanks, such as accents. There the second row is held with the
//! server's error.

use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::sort::{OUT_OF_ORDER, sorted};
use crate::endpoint::{Endpoint, Key, Range, canon};

use crate::display::show_key;
use crate::pair::Pair;

/// Fails if two of A's keys would be equal in B.
pub(crate) fn refuse_collisions(a: &mut dyn Endpoint, pair: &Pair) -> Result<()> {
    let folds = folding(pair);
    if !folds.contains(&true) {
        return Ok(());
    }
    match look(a, pair, &folds) {
        // The endpoint has learned that it must sort.
        Err(error) if error.code() == OUT_OF_ORDER => look(a, pair, &folds),
        looked => looked,
    }
}

/// Which columns of the key are compared without case in B only.
fn folding(pair: &Pair) -> Vec<bool> {
    let columns = pair.plan_a().columns[..pair.plan_a().key].iter();
    let folds = |table: &crate::endpoint::Table, name: &str| {
        table.column(name).is_some_and(|column| column.folds_case)
    };
    columns.map(|column| folds(&pair.b, &column.name) && !folds(&pair.a, &column.name)).collect()
}

fn look(a: &mut dyn Endpoint, pair: &Pair, folds: &[bool]) -> Result<()> {
    let plan = pair.plan_a();
    let mut last: Option<(Key, Key)> = None;
    let read = |sink: &mut crate::endpoint::Sink<'_>| {
        a.read(plan, &[Range::ALL], &mut |key, _| sink(&folded(key, folds)?, key))
    };
    sorted(plan, &[Range::ALL], read, &mut |folded, key| {
        let collides = last.as_ref().filter(|(before, _)| before == folded);
        if let Some((_, other)) = collides {
            return Err(collision(pair, other, key));
        }
        last = Some((folded.to_vec(), key.to_vec()));
        Ok(())
    })
}

fn folded(key: &[u8], folds: &[bool]) -> Result<Key> {
    let mut values = canon::decode_key(key)?;
    for (value, _) in values.iter_mut().zip(folds).filter(|(_, folds)| **folds) {
        if let Value::Text(text) = value {
            *text = text.to_lowercase().trim_end_matches(' ').to_owned();
        }
    }
    Ok(canon::encode_key(values.iter().map(Value::as_ref)))
}

fn collision(pair: &Pair, one: &[u8], other: &[u8]) -> Error {
    let what = format!(
        "in {} the keys {:?} and {:?} of A would be one row in B, whose collation does not tell them apart",
        pair.name(),
        show_key(one),
        show_key(other)
    );
    Error::invalid(codes::KEYS_COLLIDE, what)
        .hint("give B's key column a binary collation, or leave the table out with --exclude")
}
