//! The preset `mirror`.

pub(super) mod status;
