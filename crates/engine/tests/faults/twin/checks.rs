//! Whether all copies of a trial hold the same.

use std::sync::atomic::Ordering;

use syncline_engine::{Database, VerifyMode};

use super::answers::Cell;
use super::compare::{Contents, Finding, questions};
use super::trial::{Checked, Trial};
use super::{nodes, requests};

impl Trial {
    /// Compares all copies with the writer.
    pub fn compare(&mut self) -> Checked {
        self.nodes.readers.iter().for_each(Database::wake);
        let catalogue = self.catalogue()?;
        let readings = catalogue.readings();
        let questions = questions(&readings);
        let read = |answers| {
            let unreadable = |error| Finding::new("a copy cannot be read", error);
            Contents::new(&readings, answers).map_err(unreadable)
        };
        let mut here = read(requests::ask(&self.nodes.writer, &questions)?)?;
        for reader in &self.nodes.readers {
            nodes::follow(reader, &self.nodes.writer)?;
            let there = read(requests::ask(reader, &questions)?)?;
            here.difference(&there, "writer", &reader.options().node).map_or(Ok(()), Err)?;
        }
        if let Some(server) = &self.server {
            server.difference(&catalogue, &here)?;
        }
        self.plain.take_if(|plain| plain.draws_rowids.load(Ordering::Relaxed));
        self.plain.take_if(|plain| plain.has_dropped_parent);
        let Some(plain) = &mut self.plain else { return Ok(()) };
        let Ok(there) = Contents::new(&readings, plain.ask_as_new_stream(&questions)) else {
            // After PRAGMA case_sensitive_like, SQLite cannot read a schema that has LIKE in it.
            self.plain = None;
            return Ok(());
        };
        here.forget_segments();
        here.difference(&there, "writer", "SQLite").map_or(Ok(()), Err)
    }

    /// A reader that finds a difference mends it by itself: then there was one, since its start.
    pub(super) fn has_not_mended(&self) -> Checked {
        for reader in &self.nodes.readers {
            let status = reader.status();
            if status.mismatches > 0 || status.healed[1..] != [0, 0, 0] {
                let line = format!("{}: {:?}", reader.options().node, status.healed);
                return Err(Finding::new("a reader found and mended a difference", line));
            }
        }
        Ok(())
    }

    /// Ends what is open, compares everything, and lets each copy recount and check itself.
    pub fn finish(&mut self) -> Checked {
        if self.is_in_transaction() {
            self.statement("ROLLBACK")?;
        }
        self.compare()?;
        self.has_not_mended()?;
        for node in self.nodes.all() {
            let name = &node.options().node;
            let report = node.verify(VerifyMode::Report);
            let report =
                report.map_err(|e| Finding::new(format!("{name} cannot verify"), e.to_string()))?;
            if !report.equal {
                let lines = report.findings;
                return Err(Finding { kind: format!("verify at {name}"), lines });
            }
            self.has_integrity(node)?;
        }
        Ok(())
    }

    /// Whatever plain SQLite complains of as well is none of ours.
    fn has_integrity(&self, node: &Database) -> Checked {
        let check = ["PRAGMA integrity_check".to_owned()];
        let (here, fine) =
            (requests::ask(node, &check)?, vec![Ok(vec![vec![Cell::Text("ok".into())]])]);
        let there = self.plain.as_ref().map_or_else(|| fine.clone(), |plain| plain.ask(&check));
        if here == fine || there != fine {
            return Ok(());
        }
        Err(Finding::new(
            format!("integrity_check at {}", node.options().node),
            format!("{here:?}"),
        ))
    }
}
