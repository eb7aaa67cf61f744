//! What a replay could do that the transaction's writer did not intend, and who may accept that.

/// In the order in which an operator should hear of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HazardKind {
    BuildsOnHeld,
    /// The cause was discarded, or resolved without the row that this transaction uses.
    BuildsOnDecided,
    /// A key names another row or parent than the writer saw.
    OtherRow,
    /// A table or column that the transaction writes has lost its values since, and may mean something else now.
    Rewritten,
    /// A NOT NULL column would get no value.
    LacksValue,
    /// Nothing tells whether a key still means what the writer saw.
    Unverified,
    /// The transaction's other writes account for a change to a row that somebody else has changed, too.
    Miscounts,
    Overwrites,
    DeletesChanged,
    Revives,
    /// The transaction replaces a parent, whose present children then refer to the new row.
    PassesKey,
}

/// How an operator has asked for a replay.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Consent {
    /// The operator has named this one entry.
    pub is_single: bool,
    pub is_forced: bool,
}

impl HazardKind {
    /// Whether a replay of one entry goes ahead only if it is forced.
    pub fn needs_force(self) -> bool {
        let is_accepted = |is_forced| self.is_accepted(Consent { is_single: true, is_forced });
        is_accepted(true) && !is_accepted(false)
    }

    pub(super) fn is_accepted(self, consent: Consent) -> bool {
        #[cfg(feature = "planted")]
        if crate::planted("replay-by-key") && self <= Self::OtherRow
            || crate::planted("bulk-overwrites") && self == Self::Overwrites
        {
            return true;
        }
        match self {
            Self::LacksValue => false,
            Self::BuildsOnHeld | Self::BuildsOnDecided | Self::OtherRow | Self::Rewritten => {
                consent.is_single && consent.is_forced
            }
            Self::Unverified => consent.is_forced,
            Self::Overwrites
            | Self::DeletesChanged
            | Self::Revives
            | Self::Miscounts
            | Self::PassesKey => consent.is_single,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hazard {
    pub kind: HazardKind,
    /// A clause such as "the transaction revives a deleted row of orders".
    pub message: String,
    /// The `TABLE.COLUMN` that lacks a value.
    pub column: Option<String>,
}

impl Hazard {
    pub(super) fn new(kind: HazardKind, message: String) -> Hazard {
        Hazard { kind, message, column: None }
    }
}
