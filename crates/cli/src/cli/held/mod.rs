//! `held`: manages the changes that a copy could not apply or had to undo.
//!
//! An entry is either a commit that one copy has undone, or a transaction that lost in a merge of many writers. The node
//! decides what may be replayed, and in which order. These commands only ask and report.

mod arguments;
mod decide;
mod json;
mod list;
mod replay_all;
mod show;

use arguments::HeldAction;
pub(crate) use arguments::HeldArgs;

use super::exit::Outcome;
use super::runtime::block_on;

pub(crate) fn run(arguments: &HeldArgs) -> Outcome {
    match &arguments.action {
        HeldAction::List(arguments) => block_on(list::run(arguments)),
        HeldAction::Show(arguments) => block_on(show::run(arguments)),
        HeldAction::Replay(arguments) => match arguments.id {
            Some(id) => block_on(decide::replay(arguments, id)),
            None => block_on(replay_all::run(arguments)),
        },
        HeldAction::Resolve(arguments) => block_on(decide::resolve(arguments)),
        HeldAction::Discard(arguments) => block_on(decide::discard(arguments)),
    }
}
