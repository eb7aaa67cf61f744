//! A stream's state, serialized for another node.
//!
//! A reader runs a stream's reads itself and forwards its writes. The client must not notice, so the settings and the
//! facts about the last write travel with each forwarded request and its answer.

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use syncline_store::sqlite::LostCounters;

use super::fence::Fence;
use super::pragmas::StatementSettings;
use super::stream::{Settings, Stream};

/// The whole state of a stream outside a transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StreamState {
    #[serde(flatten)]
    settings: Settings,
    #[serde(default)]
    statement_settings: StatementSettings,
    defer_foreign_keys: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_set_foreign_keys: bool,
    last_insert_rowid: i64,
    changes: u64,
    #[serde(default)]
    total_changes: u64,
    #[serde(default)]
    lost_counters: LostCounters,
    receipt: Option<String>,
    read: Option<String>,
    acknowledge: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lock: Option<Box<Fence>>,
}

impl StreamState {
    pub(crate) fn of(stream: &Stream) -> StreamState {
        StreamState {
            lock: stream.fence.clone(),
            settings: stream.settings,
            statement_settings: stream.statement_settings,
            defer_foreign_keys: stream.defer_next,
            has_set_foreign_keys: stream.has_set_foreign_keys,
            last_insert_rowid: stream.last_insert_rowid,
            changes: stream.changes,
            total_changes: stream.total_changes,
            lost_counters: stream.lost,
            receipt: stream.receipt.map(|receipt| receipt.to_string()),
            read: stream.read.as_ref().map(ToString::to_string),
            acknowledge: stream.acknowledge.map(|level| level.to_string()),
        }
    }

    pub(crate) fn recall(&self, stream: &mut Stream) -> Result<()> {
        stream.receipt = self.receipt.as_deref().map(str::parse).transpose()?;
        stream.read = self.read.as_deref().map(str::parse).transpose()?;
        stream.acknowledge = self.acknowledge.as_deref().map(str::parse).transpose()?;
        stream.settings = self.settings;
        // The sender's default is not the client's choice, and must not decide what the leader's writes do.
        if !self.has_set_foreign_keys {
            stream.settings.foreign_keys = stream.defaults.foreign_keys;
        }
        stream.statement_settings = self.statement_settings;
        stream.fence.clone_from(&self.lock);
        stream.defer_next = self.defer_foreign_keys;
        stream.has_set_foreign_keys = self.has_set_foreign_keys;
        stream.last_insert_rowid = self.last_insert_rowid;
        stream.changes = self.changes;
        stream.total_changes = self.total_changes;
        stream.lost = self.lost_counters;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_protocol::acknowledge::Level;

    #[test]
    fn a_stream_is_the_same_elsewhere() {
        let receipt = "7.1042.000102030405060708090a0b0c0d0e0f";
        let read = format!("writer,linearizable,after={receipt},max-stale=1500ms");
        let stream = Stream {
            settings: Settings {
                foreign_keys: false,
                recursive_triggers: true,
                case_sensitive_like: true,
            },
            statement_settings: StatementSettings {
                busy_timeout_ms: Some(0),
                legacy_alter_table: true,
                query_only: true,
                time_limit_ms: Some(9),
            },
            defer_next: true,
            has_set_foreign_keys: true,
            last_insert_rowid: -9,
            changes: 3,
            total_changes: 40,
            lost: LostCounters { last_insert_rowid: true, changes: false },
            receipt: Some(receipt.parse().unwrap()),
            read: Some(read.parse().unwrap()),
            acknowledge: Some(Level::Memory),
            ..Stream::default()
        };
        for stream in [stream, Stream::default()] {
            let sent = serde_json::to_string(&StreamState::of(&stream)).unwrap();
            let mut there = Stream::default();
            serde_json::from_str::<StreamState>(&sent).unwrap().recall(&mut there).unwrap();
            assert_eq!(format!("{there:?}"), format!("{stream:?}"));
        }
    }
}
