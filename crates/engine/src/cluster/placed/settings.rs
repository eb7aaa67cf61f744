//! The settings that must be the same at all nodes, because whichever node leads or is asked applies its own.
//!
//! Left out: those that only size a node's memory and files, such as `template.keep_open`.

use std::collections::BTreeMap;

use syncline_base::quantity::show_duration;

use super::Placed;

impl Placed {
    /// The values by their keys in the configuration. Nodes of different releases compare these texts, so keep their form.
    pub(in crate::cluster) fn shared_settings(&self) -> BTreeMap<String, String> {
        let options = &self.options;
        let template = &options.template;
        let mut settings = vec![
            ("cluster.replace_after", show_duration(options.replace_after)),
            ("limits.databases", options.limit.to_string()),
            ("template.copies", options.copies.to_string()),
            ("template.keep_dropped", show_duration(options.keep_dropped)),
        ];
        if options.takes_copies {
            settings.extend([
                ("template.acknowledge", template.acknowledge.to_string()),
                ("template.foreign_keys", template.foreign_keys.to_string()),
                ("template.log.keep_for", show_duration(template.log_keep_for)),
                ("template.log.keep_size", format!("{} bytes", template.log_keep_size)),
                (
                    "template.max_size",
                    template.max_size.map_or("none".into(), |size| format!("{size} bytes")),
                ),
                ("template.transactions", format!("{:?}", template.transactions).to_lowercase()),
            ]);
        }
        settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }
}
