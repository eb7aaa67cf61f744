//! `sync` from many sites over bad lines.

mod sites;
