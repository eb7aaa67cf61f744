//! Names the row for which an engine has probably refused a batch, so that the writer need not search for it.
//!
//! This is only a hint: the writer holds a row once B has refused that row alone. It does not pass through a gateway.

use std::error::Error as StdError;
use std::fmt;

use syncline_base::error::Error;

/// An index into [`Batch::puts`](super::Batch::puts).
#[derive(Debug)]
struct Suspect(usize);

impl fmt::Display for Suspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at row {} of its batch", self.0 + 1)
    }
}

impl StdError for Suspect {}

/// Makes the put with this index the error's source.
pub(crate) fn blame(error: Error, put: usize) -> Error {
    error.source(Suspect(put))
}

/// The index of the put that [`blame`] has named.
pub(crate) fn of(error: &Error) -> Option<usize> {
    let mut causes = std::iter::successors(StdError::source(error), |cause| (*cause).source());
    causes.find_map(|cause| Some(cause.downcast_ref::<Suspect>()?.0))
}
