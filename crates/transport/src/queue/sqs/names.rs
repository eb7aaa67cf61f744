//! The names of a topic's queues. SQS takes up to 80 letters, digits, `_` and `-`, with the ending `.fifo`.
//!
//! A reader's queue is `PREFIX-DB-TOPIC--NODE.fifo`. If that is too long, its end is replaced by a hash of the node's
//! name. If even the topic's name leaves no room for the hash, it is shortened in the same way.

use xxhash_rust::xxh3::xxh3_64;

use crate::queue::address::is_plain;

const ENDING: &str = ".fifo";
const LONGEST_STEM: usize = 80 - ENDING.len();
const HASH_DIGITS: usize = 16;

pub(super) struct QueueNames {
    /// The beginning of the names that fit.
    full: String,
    /// The beginning of the others. It is the same unless the topic's name is long.
    short: String,
}

/// `text` is plain. The result has at most `length` characters, and ends in the hash of `original`.
fn shortened(text: &str, length: usize, original: &str) -> String {
    let kept = &text[..text.len().min(length - HASH_DIGITS)];
    format!("{kept}{:016x}", xxh3_64(original.as_bytes()))
}

fn plain(name: &str) -> String {
    name.replace(|c| !is_plain(c), "_")
}

impl QueueNames {
    pub fn new(topic: &str) -> QueueNames {
        let full = plain(topic) + "--";
        let room = LONGEST_STEM - HASH_DIGITS;
        let short = if full.len() <= room { full.clone() } else { shortened(&full, room, topic) };
        QueueNames { full, short }
    }

    pub fn of(&self, node: &str) -> String {
        let stem = self.full.clone() + &plain(node);
        if stem.len() <= LONGEST_STEM {
            return stem + ENDING;
        }
        shortened(&(self.short.clone() + &plain(node)), LONGEST_STEM, node) + ENDING
    }

    /// All names begin with it, but so may those of other topics.
    pub fn common_prefix(&self) -> &str {
        if self.short == self.full {
            return &self.full;
        }
        &self.short[..self.short.len() - HASH_DIGITS]
    }

    pub fn includes(&self, name: &str) -> bool {
        name.starts_with(&self.full) || name.starts_with(&self.short)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_name_fits_and_those_that_did_stay() {
        let mut all = BTreeSet::new();
        for topic_length in 1..100 {
            let topic = "t".repeat(topic_length);
            let names = QueueNames::new(&topic);
            let longer = QueueNames::new(&(topic.clone() + "u"));
            for node_length in 1..100 {
                let node = "n".repeat(node_length);
                let name = names.of(&(node.clone() + ".ü"));
                let released = format!("{topic}--{node}__.fifo");
                assert!(name == released || released.len() > 80, "{name}");
                assert!(name.len() <= 80 && name.starts_with(names.common_prefix()), "{name}");
                assert!(names.includes(&name) && !longer.includes(&name), "{name}");
                assert!(all.insert(name));
            }
        }
    }
}
