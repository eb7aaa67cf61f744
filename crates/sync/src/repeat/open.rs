//! Opens the two sides by their addresses.

use std::path::Path;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::open::{none_yet, open, open_target, path_of};
use crate::endpoint::site::{Site, SiteView};
use crate::endpoint::sqlite::Access;
use crate::endpoint::{Endpoint, Traffic};
use crate::event::{Event, Events};
use crate::sides::{Side, Sides};

/// Both sides, open.
pub struct OpenSides {
    pub(super) a: Box<dyn Endpoint>,
    pub(super) b: Box<dyn Endpoint>,
}

/// The endpoints that stay open between two rounds.
#[derive(Default)]
pub(super) struct KeptEndpoints {
    pub a: Option<Box<dyn Endpoint>>,
    pub b: Option<Box<dyn Endpoint>>,
}

/// How B is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Read,
    /// A missing file is treated as empty, and is not created.
    ReadOrEmpty,
    Write,
}

impl OpenSides {
    /// Opens both sides for reading.
    pub fn to_compare(a: &str, b: &str, site: Option<&Site>) -> Result<OpenSides> {
        OpenSides::open(KeptEndpoints::default(), (a, b), site, Target::Read, &mut |_| {})
    }

    /// Opens the sides that are not `kept`.
    pub(super) fn open(
        kept: KeptEndpoints,
        (a, b): (&str, &str),
        site: Option<&Site>,
        target: Target,
        events: &mut Events<'_>,
    ) -> Result<OpenSides> {
        let a = kept
            .a
            .map_or_else(|| open(a, Access::Read), Ok)
            .map_err(|error| error_of_side(Side::A, &error))?;
        let b = kept.b.map_or_else(|| open_b(b, site, target, events), Ok)?;
        refuse_same(&*a, &*b)?;
        Ok(OpenSides { a, b })
    }

    pub fn ends(&mut self) -> (&mut dyn Endpoint, &mut dyn Endpoint) {
        (&mut *self.a, &mut *self.b)
    }

    pub(super) fn sides(&mut self) -> Sides<'_> {
        Sides { a: &mut *self.a, b: &mut *self.b }
    }

    /// What both sides sent and received.
    pub fn traffic(&self) -> Traffic {
        let (a, b) = (self.a.traffic(), self.b.traffic());
        Traffic { bytes: a.bytes + b.bytes, round_trips: a.round_trips + b.round_trips }
    }
}

/// Opens B, and tells the user if that has created a file.
pub(super) fn open_b(
    address: &str,
    site: Option<&Site>,
    target: Target,
    events: &mut Events<'_>,
) -> Result<Box<dyn Endpoint>> {
    let missing = path_of(address).map(Path::new).filter(|file| !file.exists());
    let access = if target == Target::Write { Access::Write } else { Access::Read };
    let opened = match open_target(address, access, site) {
        Err(error)
            if target == Target::ReadOrEmpty && error.code() == codes::ENDPOINT_NOT_FOUND =>
        {
            none_yet(address).ok_or(error).map(|empty| match site {
                Some(site) => Box::new(SiteView::owning(empty, site)),
                None => empty,
            })
        }
        opened => opened,
    };
    let b = opened.map_err(|error| error_of_side(Side::B, &error))?;
    if let Some(file) = missing.and_then(|file| file.canonicalize().ok()) {
        events(Event::Note(&format!("created the SQLite file {}", file.display())));
    }
    Ok(b)
}

pub(super) fn refuse_same(a: &dyn Endpoint, b: &dyn Endpoint) -> Result<()> {
    if a.address() != b.address() {
        return Ok(());
    }
    Err(Error::invalid(codes::SAME_ENDPOINT, format!("A and B are both {}", a.address()))
        .hint("name two different databases"))
}

/// Says which side could not be opened.
pub(super) fn error_of_side(side: Side, error: &Error) -> Error {
    Error::new(error.kind(), error.code(), format!("{side:?}: {}", error.message()))
        .hint(error.hint_text().to_owned())
}

/// Whether A could not be opened.
pub(super) fn is_error_of_a(error: &Error) -> bool {
    error.message().starts_with("A: ")
}
