//! `database`: creates, lists, moves and drops databases at run time, and runs a script on many.

mod arguments;
mod change;
mod list;
mod run;

use arguments::DatabaseAction;
pub(crate) use arguments::DatabaseCommand;
pub(super) use list::ensure_not_doubted;

use super::exit::Outcome;
use super::runtime::block_on;

pub(crate) fn run(command: &DatabaseCommand) -> Outcome {
    match &command.action {
        DatabaseAction::Create(arguments) => block_on(change::create(arguments)),
        DatabaseAction::List(arguments) => block_on(list::run(arguments)),
        DatabaseAction::Move(arguments) => block_on(change::relocate(arguments)),
        DatabaseAction::Drop(arguments) => block_on(change::drop(arguments)),
        DatabaseAction::Undrop(arguments) => block_on(change::undrop(arguments)),
        DatabaseAction::Purge(arguments) => block_on(change::purge(arguments)),
        DatabaseAction::Run(arguments) => block_on(run::run(arguments)),
    }
}
