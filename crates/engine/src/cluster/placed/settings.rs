//! The settings that must be the same at all nodes, because whichever node leads or is asked applies its own.
//!
//! Nodes of different releases compare these texts, so keep their form. A key may be added at any time: it is compared
//! only among the nodes that have it.
//!
//! Left out: those that only size a node's memory and files, such as `template.keep_open`.

use syncline_base::quantity::show_duration;
use syncline_manager::agreement::{LIMITS, TEMPLATE, section_of};
use syncline_manager::directory::Settings;

use super::{Placed, PlacedOptions};
use crate::options::{DatabaseOptions, Limits};

fn bytes(count: impl std::fmt::Display) -> String {
    format!("{count} bytes")
}

fn word(choice: impl std::fmt::Debug) -> String {
    format!("{choice:?}").to_lowercase()
}

/// The keys of `[databases.NAME]` and `[template]` that change results or limits.
fn of_database(options: &DatabaseOptions) -> Vec<(&'static str, String)> {
    let mut settings = vec![
        ("acknowledge", options.acknowledge.to_string()),
        ("foreign_keys", options.foreign_keys.to_string()),
        ("max_size", options.max_size.map_or("none".into(), bytes)),
        ("on_timeout", word(options.replication.on_timeout)),
        ("read", if options.reads_latest { "latest" } else { "any" }.into()),
        ("transactions", word(options.transactions)),
    ];
    // DROP TABLE tells a written `true` from the default.
    if options.foreign_keys {
        let how = if options.explicit_foreign_keys { "written out" } else { "left out" };
        settings.push(("foreign_keys = true", how.into()));
    }
    if let Some(writers) = &options.replication.writers {
        settings.extend([
            ("merge", format!("the rules {:016x}", writers.rules.digest())),
            ("merge.schema_writer", writers.schema_writer.clone().unwrap_or("none".into())),
        ]);
    }
    settings
}

/// The keys of `[limits]` that decide whether a statement or a transaction succeeds.
fn of_limits(limits: &Limits) -> Vec<(&'static str, String)> {
    vec![
        ("busy_timeout", show_duration(limits.busy_timeout)),
        ("commit", bytes(limits.commit_bytes)),
        ("contended_idle_transaction", show_duration(limits.contended_idle_transaction)),
        ("idle_transaction", show_duration(limits.idle_transaction)),
        ("response", bytes(limits.response_bytes)),
        ("response_rows", limits.response_rows.to_string()),
        ("schema_statement", show_duration(limits.schema_statement)),
        ("statement", show_duration(limits.statement)),
        ("statement_memory", bytes(limits.statement_memory)),
        ("total_transaction", show_duration(limits.total_transaction)),
    ]
}

impl PlacedOptions {
    /// The settings that this node applies to the databases that it leads. The majority decides about these.
    pub(in crate::cluster) fn leader_settings(&self) -> Settings {
        let mut settings = Settings::new();
        let mut add = |section: &str, values: Vec<(&str, String)>| {
            settings
                .extend(values.into_iter().map(|(key, value)| (format!("{section}{key}"), value)));
        };
        for options in &self.configured {
            add(&section_of(&options.name), of_database(options));
        }
        if self.takes_copies {
            add(TEMPLATE, of_database(&self.template));
        }
        if self.takes_copies || !self.configured.is_empty() {
            add(LIMITS, of_limits(&self.template.limits));
        }
        settings
    }
}

impl Placed {
    /// All settings in which a difference is a finding.
    pub(in crate::cluster) fn shared_settings(&self) -> Settings {
        let options = &self.options;
        let mut others = vec![
            ("cluster.replace_after", show_duration(options.replace_after)),
            ("limits.databases", options.limit.to_string()),
            ("template.copies", options.copies.to_string()),
            ("template.keep_dropped", show_duration(options.keep_dropped)),
        ];
        if options.takes_copies {
            others.extend([
                ("template.log.keep_for", show_duration(options.template.log_keep_for)),
                ("template.log.keep_size", bytes(options.template.log_keep_size)),
            ]);
        }
        let mut settings = options.leader_settings();
        settings.extend(others.into_iter().map(|(key, value)| (key.to_owned(), value)));
        settings
    }
}
