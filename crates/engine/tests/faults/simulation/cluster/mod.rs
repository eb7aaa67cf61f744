//! The simulation with a manager: epochs are granted by the library's `order::grant`, while members and w change.
//! The library's `acknowledge::decision` decides which writes are acknowledged.
//!
//! The register is atomic, and it is away while no step reaches it. Nothing that was said is forgotten: a seal, a
//! confirmation or a "complete" may arrive at any later time, again, or never. That covers lost, repeated and late
//! messages, and cuts in one direction.
//!
//! | file | subject |
//! | --- | --- |
//! | `member` | one node: follows, confirms, writes, crashes |
//! | `world` | the register, and the six steps |
//! | `schedule` | seeded runs, and the known-bad twins |
//! | `traces` | histories that broke earlier versions of the rules |
//! | `cuts` | `manager::duty` on every directed graph of links: leadership must not flap |
//! | `moves` | seeded runs of a placed database, and their known-bad twins |
//! | `placing` | `manager::plan` on random clusters |

mod cuts;
mod member;
mod moves;
mod placing;
mod schedule;
mod traces;
mod world;
