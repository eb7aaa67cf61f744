//! Checks that no site changes or reads another site's rows.
//!
//! Every row has a mark that names its site and its write, so a row in the wrong place is in no ledger.

use std::collections::BTreeSet;
use std::io::Read;

use flate2::bufread::DeflateDecoder;

use super::application::Application;
use super::centre::Centre;
use super::processes::Site;
use super::rows::Row;

/// A site's name is this prefix and a number. Some names are prefixes of others: `branch-1` and `branch-10`.
pub const NAME_PREFIX: &str = "branch-";

fn owner<'a>(sites: &[&'a Application], row: &Row) -> &'a Application {
    let owner = sites.iter().copied().find(|application| application.site == row.site);
    owner.unwrap_or_else(|| panic!("{row:?} belongs to no site"))
}

fn assert_written(sites: &[&Application], row: &Row) {
    assert!(
        owner(sites, row).written.contains(row),
        "the centre had {row:?}, which its site never wrote"
    );
}

fn assert_removed(sites: &[&Application], row: &Row) {
    assert!(
        owner(sites, row).removed.contains(row),
        "the centre lost {row:?}, which its site never deleted"
    );
}

/// Checks two successive samples of the centre's rows.
pub fn check_samples(sites: &[&Application], earlier: &[Row], later: &[Row]) {
    for row in later {
        assert_written(sites, row);
    }
    let keys: BTreeSet<_> = later.iter().map(Row::key).collect();
    for row in earlier.iter().filter(|row| !keys.contains(&row.key())) {
        assert_removed(sites, row);
    }
}

/// Checks every committed write, including those that a later round undid between two samples.
pub fn check_audit(sites: &[&Application], centre: &Centre) {
    for action in ["INSERT", "UPDATE", "DELETE"] {
        let rows = centre.audited(action);
        assert!(!rows.is_empty(), "the audit recorded no {action}");
        for row in &rows {
            assert_written(sites, row);
            if action == "DELETE" {
                assert_removed(sites, row);
            }
        }
    }
}

/// Each of the `reviewed` rows must still have the centre's own value, unless its site has deleted the row.
pub fn check_own_columns(sites: &[&Application], centre: &Centre, reviewed: &[Row]) {
    let now = centre.reviewed_rows();
    assert!(now.iter().any(|row| !reviewed.contains(row)), "no reviewed row was updated");
    check_samples(sites, reviewed, &now);
}

/// Fails if `text` names another site. Returns how often it names this site.
pub fn check_text(site: &str, text: &str) -> usize {
    let mut own = 0;
    for rest in text.split(NAME_PREFIX).skip(1) {
        // Without a terminator, a broken connection may have cut the name short.
        let Some((number, _)) = rest.split_once(['#', '"', '\\']) else { continue };
        if number.parse::<u32>().is_ok() {
            assert_eq!(
                format!("{NAME_PREFIX}{number}"),
                site,
                "a site received another site's data"
            );
            own += 1;
        }
    }
    own
}

/// Checks the bytes that a site's line has delivered, and the compressed frames among them. Returns how often the
/// frames name the site itself. A frame that a break has cut is checked up to the cut.
pub fn check_received(site: &Site) -> usize {
    let received = site.line.recording.lock().unwrap().clone().unwrap();
    check_text(&site.name, &String::from_utf8_lossy(&received));
    let mut own = 0;
    for start in 0..received.len() {
        // A compressed frame has a tag, a length, a checksum and the original length before its data.
        if let [0x81..=0x8f, 0, rest @ ..] = &received[start..]
            && let Some(compressed) = rest.get(15..)
        {
            let mut frame = Vec::new();
            let _ = DeflateDecoder::new(compressed).take(1 << 20).read_to_end(&mut frame);
            own += check_text(&site.name, &String::from_utf8_lossy(&frame));
        }
    }
    own
}

/// Checks two samples of the centre, of which `doctor` has changed the later one.
fn check_doctored_sample(doctor: fn(&mut Vec<Row>)) {
    let sites = ["branch-1", "branch-10"].map(|name| {
        let mut application = Application::create(name, ":memory:".as_ref(), "MEMORY", 1);
        application.write_first_rows();
        application
    });
    let earlier: Vec<Row> = sites.iter().flat_map(|it| it.rows.clone()).collect();
    let mut later = earlier.clone();
    doctor(&mut later);
    check_samples(&sites.each_ref(), &earlier, &later);
}

#[test]
fn the_check_accepts_the_rows_that_the_sites_wrote() {
    check_doctored_sample(|_| ());
}

#[test]
#[should_panic = "which its site never wrote"]
fn the_check_sees_a_row_under_another_site() {
    check_doctored_sample(|rows| rows[0].site = "branch-10".into());
}

#[test]
#[should_panic = "which its site never deleted"]
fn the_check_sees_a_lost_row() {
    check_doctored_sample(|rows| drop(rows.remove(0)));
}

#[test]
#[should_panic = "a site received another site's data"]
fn the_check_sees_a_value_of_another_site() {
    check_text("branch-1", "branch-1#7 branch-10#7");
}
