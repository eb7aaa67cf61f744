//! `sync` over random histories.

mod histories;
