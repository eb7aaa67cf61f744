//! Judges a recount: do the stored rows give the digests that the history claims?

use syncline_base::change::{DatabaseDigest, Fingerprint, Position, Standing};

/// Follows the findings in the copy of a writer over a server. An adoption discards those differences.
pub const OWN_COPY_CHANGED: &str = "the writer's own copy was changed";

/// What `verify` found.
#[derive(Debug, Clone)]
pub struct VerifyReport {
    /// The position that was recounted.
    pub position: Position,
    /// Whether every table agreed.
    pub equal: bool,
    /// One line for each table that did not, and for each part that was repaired or could not be checked.
    pub findings: Vec<String>,
}

impl VerifyReport {
    /// Compares the digests that a copy claims with those that a recount found.
    pub fn of(recount: (Standing, DatabaseDigest, DatabaseDigest)) -> VerifyReport {
        let (Standing { position, .. }, claimed, found) = recount;
        let findings = findings(&claimed, &found);
        let equal = findings.is_empty() && found.total() == position.digest;
        VerifyReport { position, equal, findings }
    }

    /// Adds differences that the digests do not show.
    pub fn add(&mut self, findings: Vec<String>) {
        self.equal &= findings.is_empty();
        self.findings.extend(findings);
    }

    /// What was found, in one sentence; none if all agreed.
    pub fn difference(&self) -> Option<String> {
        let said = match self.findings.is_empty() {
            true => "the rows do not match the digest".to_owned(),
            false => self.findings.join("; "),
        };
        (!self.equal).then_some(said)
    }
}

fn findings(claimed: &DatabaseDigest, found: &DatabaseDigest) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, table) in claimed.tables() {
        match found.get(name) {
            Some(there) if there == table => {}
            // A backing server does not count the rows of such a table.
            Some(there) if there.fingerprint == Fingerprint::default() => lines.push(format!(
                "table {name}: it was dropped, or its columns or key were changed; a repair cannot keep added columns"
            )),
            Some(there) => lines.push(format!(
                "table {name}: row count {} and digest {}, but the log expects {} and {}",
                there.rows, there.digest, table.rows, table.digest
            )),
            None => lines.push(format!("table {name}: it is gone")),
        }
    }
    for (name, _) in found.tables().filter(|(name, _)| claimed.get(name).is_none()) {
        lines.push(format!("table {name}: no commit has created it"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{TERM_0, node, standing, with};
    use syncline_base::change::{Digest, TableDigest};

    const TABLE: TableDigest =
        TableDigest { fingerprint: Fingerprint(1), rows: 2, digest: Digest(3) };

    fn digests(tables: &[(&str, TableDigest)]) -> DatabaseDigest {
        tables.iter().map(|&(name, table)| (name.to_owned(), table)).collect()
    }

    /// The history claims that there is only `TABLE`, named t, and the position has `digest`.
    fn report(digest: Digest, found: &[(&str, TableDigest)]) -> VerifyReport {
        let standing = with(&standing(&node(0, TERM_0, 5)), |it| it.position.digest = digest);
        VerifyReport::of((standing, digests(&[("t", TABLE)]), digests(found)))
    }

    #[test]
    fn each_table_that_differs_is_a_finding() {
        let recounted = |found: &[(&str, TableDigest)], start: &str| {
            let report = report(digests(found).total(), found);
            assert!(!report.equal, "{report:?}");
            assert!(
                report.findings.len() == 1 && report.findings[0].starts_with(start),
                "{report:?}"
            );
        };
        recounted(&[("t", TableDigest { rows: 1, ..TABLE })], "table t: row count 1");
        recounted(&[("t", TableDigest { digest: Digest(4), ..TABLE })], "table t: row count 2");
        recounted(&[("t", TableDigest::empty(Fingerprint::default()))], "table t: it was dropped");
        recounted(&[], "table t: it is gone");
        recounted(&[("t", TABLE), ("u", TABLE)], "table u: no commit has created it");
    }

    #[test]
    fn tables_that_agree_must_also_give_the_digest_of_the_position() {
        let found = [("t", TABLE)];
        assert_eq!(report(TABLE.term("t"), &found).difference(), None);
        let difference = report(Digest(9), &found).difference();
        assert_eq!(difference.as_deref(), Some("the rows do not match the digest"));
    }

    #[test]
    fn an_added_finding_is_a_difference_for_good() {
        let mut report = report(TABLE.term("t"), &[("t", TABLE)]);
        report.add(Vec::new());
        assert!(report.equal);
        report.add(vec!["a".into(), "b".into()]);
        report.add(Vec::new());
        assert_eq!(report.difference().as_deref(), Some("a; b"));
    }
}
