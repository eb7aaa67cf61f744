//! Notices changes of `sqlite_schema` by its pages. An edit under `PRAGMA writable_schema` leaves the cookie as it was.

use syncline_base::error::Result;
use syncline_base::sqlite_format::{FileHeader, TreeKind};

use super::page_set::PageSet;
use super::snapshot::{SourceConnection, page_hash};
use super::tree_reader::TreeReader;

const SCHEMA_ROOT: u32 = 1;

/// The number and the hash of each page.
#[derive(Default)]
pub(super) struct SchemaPages(Vec<(u32, i64)>);

impl SchemaPages {
    pub fn read(snapshot: &mut SourceConnection, header: &FileHeader) -> Result<SchemaPages> {
        let mut pages = Vec::new();
        let reader = TreeReader {
            kind: TreeKind::Table,
            usable: header.usable,
            read_page: &mut |number, into| {
                snapshot.read_page(number, into)?;
                pages.push((number, hash(number, into)));
                Ok(())
            },
            visit_record: &mut |_| Ok(()),
        };
        reader.read(SCHEMA_ROOT)?;
        Ok(SchemaPages(pages))
    }

    /// `written` are the pages in which the snapshot may differ; none means all.
    pub fn have_changed(
        &self,
        snapshot: &mut SourceConnection,
        written: Option<&PageSet>,
    ) -> Result<bool> {
        for &(number, known) in &self.0 {
            if written.is_none_or(|written| written.contains(number))
                && snapshot.with_page(number, |page| hash(number, page))? != Some(known)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Leaves out the file's header, which changes whenever the file grows.
fn hash(number: u32, page: &[u8]) -> i64 {
    page_hash(&page[FileHeader::bytes_on(number)..])
}
