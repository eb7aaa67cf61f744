//! Repeats rounds.

pub(super) mod give_way;
