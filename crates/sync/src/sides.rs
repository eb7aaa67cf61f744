//! The two databases of a comparison or a sync, by name.

use std::ops::{Index, IndexMut};
use std::thread;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::Endpoint;

/// A is the source, and B is the destination. A side also indexes an array of two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    A,
    B,
}

impl Side {
    pub fn other(self) -> Side {
        match self {
            Side::A => Side::B,
            Side::B => Side::A,
        }
    }

    /// Adds the side to a `KEYS_COLLIDE` error, which the endpoint cannot know.
    pub fn name_in(self, error: Error) -> Error {
        if error.code() != codes::KEYS_COLLIDE {
            return error;
        }
        let what = format!("in {self:?}, {}", error.message());
        Error::invalid(codes::KEYS_COLLIDE, what).hint(error.hint_text().to_owned())
    }
}

impl<T> Index<Side> for [T; 2] {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        &self[side as usize]
    }
}

impl<T> IndexMut<Side> for [T; 2] {
    fn index_mut(&mut self, side: Side) -> &mut T {
        &mut self[side as usize]
    }
}

pub(crate) struct Sides<'a> {
    pub a: &'a mut dyn Endpoint,
    pub b: &'a mut dyn Endpoint,
}

impl Sides<'_> {
    pub fn get(&mut self, side: Side) -> &mut dyn Endpoint {
        match side {
            Side::A => self.a,
            Side::B => self.b,
        }
    }

    /// Runs the same on both sides at once.
    pub fn both<T: Send>(
        &mut self,
        mut on: impl FnMut(&mut dyn Endpoint, Side) -> Result<T> + Clone + Send,
    ) -> Result<(T, T)> {
        let (a, b) = (&mut *self.a, &mut *self.b);
        let mut on_a = on.clone();
        thread::scope(|scope| {
            let of_a = scope.spawn(move || on_a(a, Side::A));
            let of_b = on(b, Side::B);
            let of_a = of_a.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            Ok((of_a?, of_b?))
        })
    }
}
