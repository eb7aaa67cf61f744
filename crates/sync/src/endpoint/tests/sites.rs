//! The suite through a site's view, beside two other sites that have the same rows.

use std::collections::BTreeMap;

use crate::endpoint::conformance::shapes::{self, TEXT};
use crate::endpoint::conformance::{Twin, World, apply, contents, suite};
use crate::endpoint::open::{open, open_site};
use crate::endpoint::site::{Site, SiteView};
use crate::endpoint::sqlite::Access;
use crate::endpoint::{Endpoint, Engine, Key, Plan, Row, Table};

/// The value needs quoting in SQL and in COPY.
const OWN: &str = r"site=m'\:x?é";
/// In an index, one neighbour comes before the site's rows, and one after them.
const NEIGHBOURS: [&str; 2] = ["site=m", "site=z"];

fn site(text: &str) -> Site {
    text.parse().unwrap()
}

struct SiteWorld {
    address: String,
    view: Box<dyn Endpoint>,
    central: Box<dyn Endpoint>,
    /// What each neighbour must still hold at the end.
    untouched: Vec<(Plan, Twin)>,
    _directory: Option<tempfile::TempDir>,
}

impl SiteWorld {
    fn open(address: String, directory: Option<tempfile::TempDir>) -> SiteWorld {
        SiteWorld {
            view: open_site(&address, Access::Write, &site(OWN)).unwrap(),
            central: open(&address, Access::Write).unwrap(),
            address,
            untouched: Vec::new(),
            _directory: directory,
        }
    }
}

impl World for SiteWorld {
    fn endpoint(&mut self) -> &mut dyn Endpoint {
        &mut *self.view
    }

    fn another(&mut self, access: Access) -> Option<Box<dyn Endpoint>> {
        // A site takes no snapshots of a SQLite file.
        let has_snapshots = self.view.engine() != Engine::Sqlite;
        has_snapshots.then(|| open_site(&self.address, access, &site(OWN)).unwrap())
    }

    /// Unlike `--create`, this puts the site column second in each key, and keeps NOT NULL.
    fn create(&mut self, table: &Table) {
        let mut table = table.clone();
        table.columns.extend(shapes::table("", 1, &[("site", TEXT)]).columns);
        for key in table.unique.iter_mut().chain([&mut table.key]).filter(|key| !key.is_empty()) {
            key.insert(1, "site".into());
        }
        self.central.make(&[table]).unwrap();
    }

    fn before_filling(&mut self, plan: &Plan, rows: &[(Key, Row)]) {
        for neighbour in NEIGHBOURS {
            let mut view = SiteView::new(&mut *self.central, &site(neighbour));
            apply(&mut view, plan, rows, &[]).unwrap();
        }
        self.untouched.push((plan.clone(), rows.iter().cloned().collect()));
    }

    fn marks(&mut self, _table: &str) -> Option<BTreeMap<i64, String>> {
        None
    }

    fn picture(&mut self) -> Option<Vec<u8>> {
        None
    }
}

impl Drop for SiteWorld {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        for neighbour in NEIGHBOURS {
            let mut view = SiteView::new(&mut *self.central, &site(neighbour));
            for (plan, rows) in &self.untouched {
                assert!(
                    contents(&mut view, plan) == *rows,
                    "{} of {neighbour} changed",
                    plan.table
                );
            }
            assert_eq!(view.state("").unwrap(), []);
        }
    }
}

mod sqlite {
    use super::*;

    fn world() -> Option<SiteWorld> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("central.db");
        Some(SiteWorld::open(path.display().to_string(), Some(directory)))
    }

    suite!(world);
}

#[cfg(feature = "postgres")]
mod postgres {
    use super::*;

    fn world() -> Option<SiteWorld> {
        Some(SiteWorld::open(syncline_test_kit::postgres::Server::get()?.database(), None))
    }

    suite!(world);
}

#[cfg(feature = "mysql")]
mod mysql {
    use super::*;

    fn world() -> Option<SiteWorld> {
        Some(SiteWorld::open(syncline_test_kit::mariadb::Server::get()?.database(), None))
    }

    suite!(world);
}
