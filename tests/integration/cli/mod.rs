//! The commands of the program. Those of `diff` and `sync` are in `sync`.

mod commands;
mod configuration;
mod container;
mod database;
mod escapes;
mod first_steps;
mod help;
mod hints;
mod import;
mod import_guesses;
mod import_virtual;
mod import_writers;
mod new_paths;
mod nodes;
mod output;
mod plain_links;
mod private_files;
mod redaction;
mod scripts;
mod secrets;
mod supervised;
mod terminal;
