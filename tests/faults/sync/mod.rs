//! `sync` over random histories, and from many sites over bad lines.

mod histories;
mod sites;
