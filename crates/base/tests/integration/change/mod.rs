//! Values, commits and digests: their formats, and readers of hostile bytes.

mod formats;
mod fuzz;
