//! Signs a reader's report, and checks the signature.
//!
//! A reader that has commits which its writer lacks proves a restore, and the writer stops. The writer cannot check the
//! claim, for those commits are gone, so it must authenticate the reader. A report has two signatures:
//!
//! | field | key | shows that the sender |
//! | --- | --- | --- |
//! | `signature` | the tag of the first epoch, which no restore changes | means this database |
//! | `proof` | that tag, and the id of the writer's data directory | reads the backing database |
//!
//! The tag is no secret: queues and spanning transactions carry it. The id is stored in the holder's row of the backing
//! database, and only `admin` can fetch that row, with the pages of a first copy.
//!
//! Not signed is whether the copy lies on disk: it only adds the node's name to a receipt.
//!
//! Left out: a reader's machine that lies, since it has the copy; and readers of a database that was put in the place
//! of this one and never had anything in common with it: their reports are refused, and the mark notices.

use ring::hmac;
use syncline_base::change::{Lineage, Position};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::{Report, Signature};

/// A node's name may be this long.
const LONGEST_NAME: usize = 100;

fn signed_text(node: &str, position: Position, undone: Option<Position>) -> String {
    let undone = undone.map(|undone| undone.to_string()).unwrap_or_default();
    format!("{position}\n{undone}\n{node}")
}

fn key(lineage: &Lineage) -> Option<hmac::Key> {
    let first = lineage.0.first()?;
    Some(hmac::Key::new(hmac::HMAC_SHA256, &first.tag.0.to_be_bytes()))
}

fn proof_key(lineage: &Lineage, writer_directory: &str) -> Option<hmac::Key> {
    let first = lineage.0.first().filter(|_| !writer_directory.is_empty())?;
    let secret = [&first.tag.0.to_be_bytes(), writer_directory.as_bytes()].concat();
    Some(hmac::Key::new(hmac::HMAC_SHA256, &secret))
}

/// The signed report of a copy with this lineage. Without the id of the writer's directory it has no proof.
pub fn report(
    lineage: &Lineage,
    writer_directory: &str,
    node: &str,
    position: Position,
    undone: Option<Position>,
) -> Report {
    let text = signed_text(node, position, undone);
    let sign = |key| Signature::try_from(hmac::sign(&key, text.as_bytes()).as_ref()).ok();
    let signature = key(lineage).and_then(sign);
    let proof = proof_key(lineage, writer_directory).and_then(sign);
    Report { position, undone, signature, proof, on_disk: false }
}

pub fn is_proved(lineage: &Lineage, writer_directory: &str, node: &str, report: &Report) -> bool {
    let (Some(key), Some(proof)) = (proof_key(lineage, writer_directory), report.proof) else {
        return false;
    };
    let text = signed_text(node, report.position, report.undone);
    hmac::verify(&key, text.as_bytes(), &proof).is_ok()
}

/// Fails if no copy of this database can have reported that.
pub fn check(lineage: &Lineage, node: &str, report: &Report) -> Result<()> {
    if node.is_empty() || node.len() > LONGEST_NAME || !node.bytes().all(|b| b.is_ascii_graphic()) {
        return Err(Error::invalid(codes::NODE_NAME_INVALID, "the report names no node")
            .hint("a node's name has at most 100 letters, digits and signs"));
    }
    let text = signed_text(node, report.position, report.undone);
    let is_signed = |signature: Signature| {
        key(lineage).is_some_and(|key| hmac::verify(&key, text.as_bytes(), &signature).is_ok())
    };
    match report.signature.is_some_and(is_signed) {
        true => Ok(()),
        false => Err(Error::invalid(
            codes::READER_UNPROVED,
            "the report does not prove that it comes from a copy of this database",
        )
        .hint("only nodes report; a reader of another database must be pointed at its own writer")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::{Epoch, LineageEntry, Tag, Version};

    fn lineage(tags: &[u64]) -> Lineage {
        let entry = |(i, tag): (usize, &u64)| {
            let (epoch, first) = (Epoch(i as u64 + 1), Version(10 * i as u64 + 1));
            LineageEntry { epoch, tag: Tag(*tag), first }
        };
        Lineage(tags.iter().enumerate().map(entry).collect())
    }

    fn at(version: u64) -> Position {
        Position { epoch: Epoch(1), version: Version(version), ..Position::default() }
    }

    #[test]
    fn a_proof_needs_the_directory_of_this_writer() {
        let here = lineage(&[7]);
        let proved = report(&here, "ours", "r", at(5), None);
        assert!(is_proved(&here, "ours", "r", &proved));
        assert!(!is_proved(&here, "theirs", "r", &proved));
        assert!(!is_proved(&here, "ours", "r", &Report { position: at(6), ..proved }));
        assert!(!is_proved(&here, "ours", "r", &Report { proof: proved.signature, ..proved }));
        assert_eq!(report(&here, "", "r", at(5), None).proof, None);
    }

    #[test]
    fn a_report_is_of_one_copy_of_one_history() {
        let (here, later) = (lineage(&[7, 8]), lineage(&[7, 9, 10]));
        let signed = report(&later, "", "r", at(5), Some(at(6)));
        assert!(check(&here, "r", &signed).is_ok(), "what was lost since changes nothing");
        let refused = |lineage: &Lineage, node: &str, report: Report| {
            check(lineage, node, &report).unwrap_err().code()
        };
        let unproved = "READER_UNPROVED";
        assert_eq!(refused(&here, "q", signed), unproved);
        assert_eq!(refused(&lineage(&[6, 8]), "r", signed), unproved);
        assert_eq!(refused(&lineage(&[]), "r", signed), unproved);
        assert_eq!(refused(&here, "r", Report { position: at(99), ..signed }), unproved);
        assert_eq!(refused(&here, "r", Report { undone: None, ..signed }), unproved);
        assert_eq!(refused(&here, "r", Report { signature: None, ..signed }), unproved);
        for name in ["", "a b", "a\n", &"x".repeat(101)] {
            assert_eq!(
                refused(&here, name, report(&here, "", name, at(1), None)),
                "NODE_NAME_INVALID"
            );
        }
    }
}
