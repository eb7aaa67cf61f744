//! What a site tells its centre.
//!
//! [`reporter`] claims a site under its `identity`, and [`filled`] finds the columns that a site has stopped filling.

pub(crate) mod filled;
mod identity;
pub(crate) mod reporter;
