//! Runs the [suite](super::conformance) on the endpoints that need no server, and on a site's view of each engine.

mod sites;
mod worlds;
