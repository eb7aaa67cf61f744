//! When a cluster can prove that nobody was told of an undone commit.
//!
//! A commit whose client waits for w followers is acknowledged only once every later epoch must have it, unless an
//! operator accepts a loss. So if a later *complete* epoch lacks such a commit, and no loss was accepted in between, it
//! was never acknowledged. An epoch that is merely being tried proves nothing: the next one may have the commit again.
//!
//! | the fact | is recorded |
//! | --- | --- |
//! | the client waited for w followers | in the commit, as a note |
//! | no loss was accepted | in each grant, which takes the start of the stretch over from the attempt before it |
//! | the epoch lacks the commit | in the lineage of a copy that has reached the epoch |
//!
//! Whatever lacks such a record ends the stretch: a new register after a reset or a restore, or a candidate of a release
//! that does not keep it.
//!
//! Left out: promotion by hand, where no record orders all attempts, and a follower may have been removed unknown to it.

use syncline_base::change::member::{Lossless, term_of};
use syncline_base::change::{Header, Lineage};

/// Whether the stretch has both made the commit and left it out. `lineage` is that of the copy which has undone it.
pub fn has_left_out(stretch: Lossless, lineage: &Lineage, commit: &Header) -> bool {
    let Lossless { since, through } = stretch;
    // Tags tell these epochs from those of another cluster, which may have the same terms.
    let own = lineage.0.iter().position(|it| (it.epoch, it.tag) == (commit.epoch, commit.tag));
    let Some(own) = own.filter(|_| term_of(commit.epoch) >= since) else { return false };
    let later = &lineage.0[own + 1..];
    later.iter().any(|it| (term_of(it.epoch), it.tag) == (through.term, through.tag))
        && later[0].first <= commit.version
}

#[cfg(test)]
mod tests {
    use syncline_base::change::member::{EPOCHS_PER_TERM, Promotion};
    use syncline_base::change::{Chain, Digest, Epoch, LineageEntry, Tag, Timestamp, Version};

    use super::*;

    /// The terms 2, 3 and 5 begin with the versions 1, 10 and 20. Each tag equals its term.
    #[test]
    fn only_a_later_epoch_of_this_history_and_stretch_proves_that_a_commit_was_left_out() {
        let epoch = |term| Epoch(term * EPOCHS_PER_TERM);
        let entry = |(term, first)| LineageEntry {
            epoch: epoch(term),
            tag: Tag(term),
            first: Version(first),
        };
        let lineage = Lineage([(2, 1), (3, 10), (5, 20)].map(entry).into());
        let is_proven = |since, (term, tag), (own_term, own_tag, version)| {
            let commit = Header {
                previous: Chain(0),
                epoch: epoch(own_term),
                tag: Tag(own_tag),
                version: Version(version),
                at: Timestamp(0),
                digest: Digest(0),
            };
            let through = Promotion { term, tag: Tag(tag) };
            has_left_out(Lossless { since, through }, &lineage, &commit)
        };
        assert!(is_proven(2, (3, 3), (2, 2, 10)) && is_proven(1, (5, 5), (2, 2, 30)));
        assert!(!is_proven(3, (5, 5), (2, 2, 10)), "term 3 has accepted a loss");
        assert!(!is_proven(2, (3, 3), (3, 3, 20)), "term 5 is only being tried");
        assert!(!is_proven(2, (6, 6), (2, 2, 10)), "this copy has not reached term 6");
        assert!(!is_proven(2, (5, 7), (2, 2, 10)), "the stretch is another cluster's");
        assert!(!is_proven(2, (5, 5), (3, 7, 20)), "the commit is another cluster's");
        assert!(!is_proven(2, (5, 5), (2, 2, 9)), "the history has it");
    }
}
