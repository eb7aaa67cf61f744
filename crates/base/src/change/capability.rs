//! What a node supports, and whether all nodes of a group do.
//!
//! Every node announces [`Capabilities::OWN`] in messages that it sends anyway, at a place that older releases ignore.
//! To add a capability, add a line to the list below. Then ask the group that has to understand the new behaviour:
//!
//! | group | ask |
//! | --- | --- |
//! | a database's readers and followers | `Shared::all_copies_support` |
//! | a cluster's nodes | `Manager::ensure_all_support` |
//! | many writers | `Progress::all_support` |
//!
//! Those functions only list their group. [`Capability::check`] decides.
//!
//! A node of a release before 0.5.0 is refused wherever it shows its set: see [`Capabilities::is_supported`].
//!
//! Left out: keeping a supported node that lacks a capability from joining later. A feature that leaves such a node behind
//! must record that itself.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::codes;
use crate::error::Error;

/// Something that an older release cannot do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capability {
    /// Everything that release 0.5.0 does.
    Baseline,
    /// A node of a cluster records its settings in the register.
    Settings,
    /// One of many writers lists the conflicts of columns for which no rule was chosen.
    ExpiringConflicts,
    /// A backup stores the update of a large value as a patch.
    BackupPatches,
}

impl Capability {
    pub const ALL: [Capability; 4] = [
        Capability::Baseline,
        Capability::Settings,
        Capability::ExpiringConflicts,
        Capability::BackupPatches,
    ];

    /// The bits are sent and stored. Never change or reuse one.
    const fn mask(self) -> u64 {
        match self {
            // Release 0.5.0 asks for each of the bits 0 to 9 on its own.
            Capability::Baseline => (1 << 10) - 1,
            Capability::Settings => 1 << 12,
            Capability::ExpiringConflicts => 1 << 14,
            Capability::BackupPatches => 1 << 15,
        }
    }

    /// Succeeds if every node has shown this capability. A node that has not been heard from (`None`) may lack it.
    pub fn check<'a>(
        self,
        nodes: impl IntoIterator<Item = (&'a str, Option<Capabilities>)>,
    ) -> Result<(), Unsupported<'a>> {
        for (name, capabilities) in nodes {
            match capabilities {
                Some(capabilities) if capabilities.has(self) => {}
                Some(_) => return Err(Unsupported::Older(name)),
                None => return Err(Unsupported::Silent(name)),
            }
        }
        Ok(())
    }
}

/// A set of capabilities. It keeps those of later releases, which this program does not know.
///
/// The default is empty, and stands for a node that announces none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Capabilities(u64);

impl Capabilities {
    /// What this program supports.
    pub const OWN: Capabilities = {
        let (mut bits, mut index) = (0, 0);
        while index < Capability::ALL.len() {
            bits |= Capability::ALL[index].mask();
            index += 1;
        }
        Capabilities(bits)
    };
    /// What release 0.4.0 announces, for tests of its refusal.
    pub const RELEASE_0_4: Capabilities = Capabilities(0b11_1111);
    /// What release 0.5.0 announces, for tests of an upgrade.
    pub const RELEASE_0_5: Capabilities = Capabilities(Capability::Baseline.mask());

    pub fn has(self, capability: Capability) -> bool {
        self.0 & capability.mask() == capability.mask()
    }

    /// Whether this program works together with a node that announces this set: one of release 0.5.0 or later.
    pub fn is_supported(self) -> bool {
        self.has(Capability::Baseline)
    }
}

/// The refusal of a node or site that is not [supported](Capabilities::is_supported). `who` names it.
pub fn release_too_old(who: &str) -> Error {
    Error::unavailable(codes::CLUSTER_NOT_UPGRADED, format!("{who} runs a release before 0.5.0"))
        .hint("stop all nodes and upgrade them together, or first upgrade each of them to 0.5.0")
}

/// The node that keeps a group from using a capability.
#[derive(Debug, PartialEq, Eq)]
pub enum Unsupported<'a> {
    Older(&'a str),
    Silent(&'a str),
}

impl fmt::Display for Unsupported<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unsupported::Older(name) => write!(f, "{name} runs an older version"),
            Unsupported::Silent(name) => write!(f, "{name} does not answer"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Capability::Baseline;
    use super::*;

    #[test]
    fn a_supported_node_announces_all_ten_bits_that_release_0_5_reads() {
        assert_eq!(Capabilities::OWN.0 & 0x3ff, 0x3ff);
        assert!(Capabilities(0x3ff).is_supported());
        for bit in 0..10 {
            assert!(!Capabilities(!(1 << bit)).is_supported(), "without bit {bit}");
        }
    }

    #[test]
    fn one_older_or_silent_node_holds_the_group_back() {
        let own = ("a", Some(Capabilities::OWN));
        let later = ("b", Some(Capabilities(u64::MAX)));
        let older = ("c", Some(Capabilities::RELEASE_0_4));
        assert_eq!(Baseline.check([own, later]), Ok(()));
        assert_eq!(Baseline.check([own, later, older]), Err(Unsupported::Older("c")));
        assert_eq!(Baseline.check([own, ("d", None)]), Err(Unsupported::Silent("d")));
    }
}
