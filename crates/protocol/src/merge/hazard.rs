//! What a replay could do that the transaction's writer did not intend, and who may accept that.

/// In the order in which an operator should hear of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HazardKind {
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
    /// A value without a foreign key equals a key that does not name the row which the writer saw.
    MayRefer,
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
pub struct Consent {
    /// The operator has named this one entry.
    pub is_single: bool,
    pub is_forced: bool,
}

impl HazardKind {
    /// The stable name of a hazard, and the next step.
    pub fn name_and_hint(self) -> (&'static str, &'static str) {
        const ALONE: &str =
            "if you want that, replay the entry alone: `syncline held replay URL ID`";
        const OTHER_ROW: &str = "check `syncline held show URL ID`, then resolve or discard the entry; if the row is the right one, replay the entry alone with --force";
        match self {
            Self::LacksValue => ("lacks_value", "supply the value"),
            Self::BuildsOnHeld => (
                "depends",
                "first decide the entry that this one builds on; `syncline held list` shows the group",
            ),
            Self::BuildsOnDecided => ("depends", OTHER_ROW),
            Self::OtherRow => ("other_row", OTHER_ROW),
            Self::Rewritten => (
                "rewritten",
                "convert the values in `syncline held show URL ID --sql` as the migration did, and pass the result to `syncline held resolve`; if they need no change, replay the entry alone with --force",
            ),
            Self::Unverified => (
                "unverified",
                "if your application never reuses a key for another row, add --force",
            ),
            Self::MayRefer => (
                "other_row",
                "check `syncline held show URL ID`; if no column refers to that row, add --force. Otherwise resolve the entries with the right key, or discard them",
            ),
            Self::Overwrites => ("overwrites", ALONE),
            Self::DeletesChanged => ("deletes", ALONE),
            Self::Revives => ("revives", ALONE),
            Self::Miscounts => (
                "refused",
                "a replay may count a change twice; correct the statements of `syncline held show URL ID --sql` and pass them to `syncline held resolve`, or discard the entry",
            ),
            Self::PassesKey => ("refused", ALONE),
        }
    }

    /// Whether a replay of one entry goes ahead only if it is forced.
    pub fn needs_force(self) -> bool {
        let is_accepted = |is_forced| self.is_accepted(Consent { is_single: true, is_forced });
        is_accepted(true) && !is_accepted(false)
    }

    pub fn is_accepted(self, consent: Consent) -> bool {
        match self {
            Self::LacksValue => false,
            Self::BuildsOnHeld | Self::BuildsOnDecided | Self::OtherRow | Self::Rewritten => {
                consent.is_single && consent.is_forced
            }
            Self::Unverified | Self::MayRefer => consent.is_forced,
            Self::Overwrites
            | Self::DeletesChanged
            | Self::Revives
            | Self::Miscounts
            | Self::PassesKey => consent.is_single,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hazard {
    pub kind: HazardKind,
    /// A clause such as "the transaction revives a deleted row of orders".
    pub message: String,
    /// The `TABLE.COLUMN` that lacks a value.
    pub column: Option<String>,
}

impl Hazard {
    pub fn new(kind: HazardKind, message: String) -> Hazard {
        Hazard { kind, message, column: None }
    }
}
