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
//! Left out: keeping an older node from joining later. A feature that leaves such a node behind must record that itself.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! capabilities {
    ($($(#[$doc:meta])* $name:ident = $bit:literal,)*) => {
        /// Something that an older release cannot do.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Capability {
            $($(#[$doc])* $name = $bit,)*
        }

        impl Capability {
            pub const ALL: [Capability; [$($bit),*].len()] = [$(Capability::$name),*];
        }

        impl Capabilities {
            /// What this program supports.
            pub const OWN: Capabilities = Capabilities($(Capability::$name.mask())|*);
        }
    };
}

// The numbers are sent and stored. Never change or reuse one.
capabilities! {
    /// Replicated rowids, a compressed backing file, and Syncline's own functions in the schema.
    Format2 = 0,
    /// Placed databases, learners and cluster-wide settings in the register.
    PlacedDatabases = 1,
    /// Many writers judge a transaction as a whole, by what its writer had seen.
    TransactionRules = 2,
    /// The register's records about all databases together, such as the plan of a restore.
    FleetRecords = 3,
    /// A mirror's copies hold STORED columns as plain ones, and may have triggers on shadow tables.
    MirrorOriginals = 4,
    /// Of the decisions about one held transaction only the first applies, and a decision that loses is not held itself.
    /// A row keeps its stamps when its key changes. Existing rows get every kind of default in an added column.
    RevisedMergeRules = 5,
    /// A database's record keeps its remarks, and a node lists its halves of transactions over several databases.
    Remarks = 6,
    /// A node of a cluster verifies its copy for another node, and says what it remembers from before a reset.
    CopyRequests = 7,
    /// A cluster's node says which acknowledged writes exist only there.
    LocalOnlyWrites = 8,
    /// Writers that differ compare the weights of their histories. Beats carry those, and a digest of the merge rules.
    WeighedHistories = 9,
}

/// A set of capabilities. It keeps those of later releases, which this program does not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Capabilities(u64);

impl Capabilities {
    const RELEASE_0_2: Capabilities = Capabilities(0);
    const RELEASE_0_3: Capabilities = Capabilities(0b111);

    /// What a message shows about its sender. Releases up to 0.3.0 announce no set, but each kind of message has a field
    /// that 0.2.0 does not send.
    pub fn of_sender(has_field_of_0_3: bool, announced: Option<Capabilities>) -> Capabilities {
        if has_field_of_0_3 { announced.unwrap_or(Self::RELEASE_0_3) } else { Self::RELEASE_0_2 }
    }

    pub fn has(self, capability: Capability) -> bool {
        self.0 & capability.mask() != 0
    }
}

/// The node that keeps a group from using a capability.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unsupported<'a> {
    Older(&'a str),
    Silent(&'a str),
}

impl Capability {
    const fn mask(self) -> u64 {
        1 << self as u32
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
    use super::Capability::*;
    use super::*;

    #[test]
    fn releases_that_announce_nothing_have_only_what_they_shipped_with() {
        for capability in Capability::ALL {
            let is_in_0_3 = [Format2, PlacedDatabases, TransactionRules].contains(&capability);
            assert!(!Capabilities::of_sender(false, None).has(capability));
            assert_eq!(Capabilities::of_sender(true, None).has(capability), is_in_0_3);
        }
    }

    #[test]
    fn one_older_or_silent_node_holds_the_group_back() {
        let own = ("a", Some(Capabilities::OWN));
        let later = ("b", Some(Capabilities(u64::MAX)));
        let partial = ("c", Some(Capabilities::of_sender(true, Some(Capabilities(1)))));
        assert_eq!(Format2.check([own, later, partial]), Ok(()));
        assert_eq!(PlacedDatabases.check([own, later, partial]), Err(Unsupported::Older("c")));
        assert_eq!(Format2.check([own, ("d", None)]), Err(Unsupported::Silent("d")));
    }
}
