//! The stored formats against their vectors and their page. `tests/README.md` in the repository has the map.

mod change;
