//! The copies that wait to open, oldest first.

use std::collections::VecDeque;

#[derive(Default)]
pub(crate) struct OpeningQueue {
    keys: VecDeque<String>,
    has_warned: bool,
}

impl OpeningQueue {
    pub fn push(&mut self, key: String, max_open: usize) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "the limit on open files allows only {max_open} open databases, so others wait; raise it with LimitNOFILE or ulimit -n"
            );
        }
        if !self.contains(&key) {
            self.keys.push_back(key);
        }
    }

    pub fn contains(&self, key: &str) -> bool {
        self.keys.iter().any(|waiting| waiting == key)
    }

    pub fn pop(&mut self) -> Option<String> {
        self.keys.pop_front()
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }
}
