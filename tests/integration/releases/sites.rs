//! A central database with the records of its sites, and the tokens file of its gateway.
//!
//! A clone of `north` was turned away, `south` has a held row, and `west` is released.

use std::fs::{self, File};
use std::path::Path;

use serde_json::{Value as Json, json};

use super::{Folder, assert_recorded, copy_data, expected, fixture_to_write, fixtures, save};
use crate::support::files::{Run, Running};
use crate::support::retry;

const SITES: [&str; 3] = ["north", "south", "west"];

#[test]
fn the_sites_and_tokens_of_a_centre_open_and_go_on() {
    if let Some(fixture) = fixture_to_write("sites") {
        write_fixture(&fixture);
    }
    for fixture in fixtures("sites") {
        opens_and_goes_on(&fixture);
    }
}

fn opens_and_goes_on(fixture: &Path) {
    let mut expected = expected(fixture);
    // Only 0.4.0 lists no release.
    for site in expected["sites"].as_array_mut().unwrap() {
        if site.get("release").is_none() {
            site["problems"].as_array_mut().unwrap().push("outdated".into());
        }
    }
    let centre = Centre::start(Folder::copy_of(fixture), expected["secrets"].clone());
    assert_recorded(&centre.sites(), &expected["sites"]);
    assert_recorded(&centre.tokens(), &expected["tokens"]);
    let is_outdated = expected["sites"][0].get("release").is_none();
    let listing = centre.run("operator", "sites B --max-age 10000d").out();
    assert_eq!(listing.contains("upgrade Syncline at that site"), is_outdated, "{listing}");
    let refusal = centre.run("north", "sync west.db B --site site=west").err();
    assert!(refusal.contains("AUTH_SITE"), "{refusal}");

    for site in SITES {
        let changes =
            "UPDATE t SET note = 'good', v = 3 WHERE id = 2; INSERT INTO t VALUES (3, 'new', 4)";
        centre.folder.open(&format!("{site}.db")).execute_batch(changes).unwrap();
        // The files are in another folder now, so they are not the sources that the centre remembers.
        if site != "west" {
            assert!(centre.sync(site).exits(4).err().contains("SITE_TAKEN"));
            centre.run(site, &format!("sites B --site site={site} --release")).exits(0);
        }
        centre.sync(site).exits(0);
    }
    let sql = "SELECT group_concat(site || id || note, ' ' ORDER BY site, id) FROM t";
    let rows: String = centre.folder.open("central.db").query_row(sql, [], |it| it.get(0)).unwrap();
    assert_eq!(rows, SITES.map(|site| format!("{site}1{site} {site}2good {site}3new")).join(" "));
    let sites = centre.sites();
    assert!(sites.len() == 3 && sites.iter().all(|site| site["held"] == 0), "{sites:?}");
}

fn write_fixture(fixture: &Path) {
    let folder = Folder::for_previous();
    let central = "CREATE TABLE t (site TEXT NOT NULL, id INTEGER NOT NULL, note TEXT CHECK (note <> 'bad'), \
                   v INTEGER, PRIMARY KEY (site, id))";
    folder.open("central.db").execute_batch(central).unwrap();
    let create_token = |arguments: &str| {
        let line = format!("token create {arguments} --file tokens");
        folder.run(&line).exits(0).out().trim().to_owned()
    };
    let mut secrets = json!({"operator": create_token("operator --scope *:replicate,ddl")});
    for site in SITES {
        let note = if site == "south" { "bad" } else { "good" };
        let sql = format!(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, note TEXT, v INTEGER);
             INSERT INTO t VALUES (1, '{site}', 1), (2, '{note}', 2)"
        );
        folder.open(&format!("{site}.db")).execute_batch(&sql).unwrap();
        let arguments = format!("{site} --scope *:write --site site={site} --expires 2099-01-01");
        secrets[site] = create_token(&arguments).into();
    }

    let centre = Centre::start(folder, secrets);
    for (site, exit) in SITES.into_iter().zip([0, 1, 0]) {
        centre.sync(site).exits(exit);
    }
    centre.run("north", "sync west.db B --site site=north").exits(4);
    centre.run("west", "sites B --site site=west --release").exits(0);
    let expected =
        json!({"secrets": centre.secrets, "sites": centre.sites(), "tokens": centre.tokens()});
    drop(centre.gateway);
    copy_data(centre.folder.dir.path(), fixture);
    save(fixture, &[], &expected);
}

struct Centre {
    gateway: Running,
    folder: Folder,
    url: String,
    /// The tokens, by name.
    secrets: Json,
}

impl Centre {
    fn start(folder: Folder, secrets: Json) -> Centre {
        let config = "[auth]\nmode = 'tokens'\ntokens_file = 'tokens'\n";
        fs::write(folder.path("syncline.toml"), config).unwrap();
        let mut command =
            folder.command("gateway central.db --listen 127.0.0.1:0 -c syncline.toml");
        let log = File::create(folder.path("log")).unwrap();
        let gateway = Running(command.stderr(log).spawn().unwrap());
        let url = retry("the gateway listens", || {
            let logged = fs::read_to_string(folder.path("log")).unwrap();
            let rest = logged.split_once(" at http").and_then(|(_, rest)| rest.split_once('\n'));
            rest.map(|(url, _)| format!("http{}", url.trim())).ok_or(logged.clone())
        });
        Centre { gateway, folder, url, secrets }
    }

    /// Runs a command with a token. The word `B` stands for the gateway.
    fn run(&self, token: &str, line: &str) -> Run {
        let mut command = self.folder.command(&line.replace(" B ", &format!(" {} ", self.url)));
        Run(command.env("SYNCLINE_TOKEN", self.secrets[token].as_str().unwrap()).output().unwrap())
    }

    fn sync(&self, site: &str) -> Run {
        self.run(site, &format!("sync {site}.db B --site site={site} --version-column t=v"))
    }

    /// The sites' records, without what depends on today's date.
    fn sites(&self) -> Vec<Json> {
        let mut sites = self.run("operator", "sites B --json --max-age 10000d").lines();
        sites.retain(|line| line["type"] == "site");
        for site in &mut sites {
            site.as_object_mut().unwrap().remove("age_seconds");
        }
        sites
    }

    fn tokens(&self) -> Vec<Json> {
        self.folder.run("token list --file tokens --json").exits(0).lines()
    }
}
