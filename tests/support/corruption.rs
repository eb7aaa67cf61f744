//! Damages SQLite files, as a failing disk would.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Makes the root page of a table or index unreadable.
pub fn overwrite_root(path: &Path, object: &str) {
    change_root(path, object, |page| page[..64].fill(0xff));
}

/// Changes the first letter of `text` in the root page of a table or index. The page stays readable.
pub fn misspell(path: &Path, object: &str, text: &str) {
    change_root(path, object, |page| {
        let start = page.windows(text.len()).position(|bytes| bytes == text.as_bytes());
        page[start.expect("the page has the text")] ^= 1;
    });
}

/// Adds a page that is neither used nor free, which only a check of the whole file finds.
pub fn add_orphan_page(path: &Path) {
    let sql = "CREATE TABLE orphan (x); PRAGMA writable_schema = ON;
               DELETE FROM sqlite_schema WHERE name = 'orphan'";
    rusqlite::Connection::open(path).unwrap().execute_batch(sql).unwrap();
}

fn change_root(path: &Path, object: &str, change: impl FnOnce(&mut [u8])) {
    let outside = rusqlite::Connection::open(path).unwrap();
    let checkpoint = "PRAGMA wal_checkpoint(TRUNCATE)";
    super::wait_until("the WAL is empty", || {
        outside.query_row(checkpoint, [], |row| row.get(0)) == Ok(0)
    });
    let root = "SELECT rootpage, page_size FROM sqlite_schema, pragma_page_size WHERE name = ?";
    let (number, size): (u32, u32) =
        outside.query_row(root, [object], |row| row.try_into()).unwrap();
    drop(outside);

    let offset = u64::from(number - 1) * u64::from(size);
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut page = vec![0; size as usize];
    file.read_exact_at(&mut page, offset).unwrap();
    change(&mut page);
    file.write_all_at(&page, offset).unwrap();
}
