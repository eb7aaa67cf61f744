//! The pages, packages and layers agree with the code.

#[cfg(feature = "postgres")]
mod codes;
mod compose;
mod docs;
mod health;
mod help;
mod hints;
mod kubernetes;
mod layers;
mod limits;
mod packages;
mod reference;
mod runner;
mod sources;
