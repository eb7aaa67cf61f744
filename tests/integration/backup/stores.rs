//! What S3-compatible stores refuse or break, and settings that could name the wrong store. The store is a mock.
#![cfg(feature = "cloud")]

use std::fs;
use std::sync::Arc;

use crate::support::peers::{Peer, Site};
use crate::support::program::command;
use crate::support::s3::{Answer, LOGIN, Request, S3};
use crate::support::wait_until;

/// Runs commands in a folder of their own, which is also their home.
struct Setup {
    site: Site,
    s3: Arc<S3>,
    location: String,
}

impl Setup {
    fn new() -> Setup {
        let s3 = S3::start();
        Setup { site: Site::new(), location: s3.location("shop"), s3 }
    }

    /// A node with so many megabytes that do not compress.
    fn node(&self, megabytes: usize) -> Peer {
        let node = self.site.start("a", "");
        node.sql("CREATE TABLE t (v)");
        for _ in 0..megabytes {
            node.sql("INSERT INTO t VALUES (randomblob(1000000))");
        }
        node
    }

    fn run(&self, line: &str, variables: &[(&str, &str)]) -> (i32, String) {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(self.site.path("")).env_clear().env("HOME", self.site.path(""));
        let output = command.envs(LOGIN).envs(variables.iter().copied()).output().unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    #[track_caller]
    fn succeed(&self, line: &str, variables: &[(&str, &str)]) {
        let (exit, said) = self.run(line, variables);
        assert_eq!(exit, 0, "{line}: {said}");
    }

    fn backup_line(&self, node: &Peer) -> String {
        format!("backup {} --to {}", node.url(), self.location)
    }

    #[track_caller]
    fn restored_rows(&self) -> i64 {
        self.succeed(&format!("restore {} --to restored.db", self.location), &[]);
        let file = rusqlite::Connection::open(self.site.path("restored.db")).unwrap();
        file.query_row("SELECT count(*) FROM t", [], |row| row.get(0)).unwrap()
    }

    fn check_config(&self, text: &str) -> (i32, String) {
        fs::write(self.site.path("checked.toml"), text).unwrap();
        self.run("config check -c checked.toml", &[])
    }
}

fn reads_snapshot(request: &Request) -> bool {
    request.method == "GET" && request.key.contains("/snapshots/")
}

#[test]
fn an_upload_that_gets_409_counts_only_once_its_object_is_seen() {
    const CONFLICT: Answer = Answer::Refuse(409, "ConditionalRequestConflict");
    let setup = Setup::new();
    let node = setup.node(1);
    setup.s3.intercept(|request| (request.method == "PUT").then_some(CONFLICT));
    let (exit, said) = setup.run(&setup.backup_line(&node), &[]);
    assert!(exit != 0 && said.contains("ConditionalRequestConflict"), "{said}");

    let mut refused = std::collections::BTreeSet::new();
    setup.s3.intercept(move |it| {
        (it.method == "PUT" && refused.insert(it.key.clone())).then_some(CONFLICT)
    });
    setup.succeed(&setup.backup_line(&node), &[]);
    assert_eq!(setup.restored_rows(), 1);
}

/// The mock has the rules of B2, of Object Lock and of R2 at once.
#[test]
fn a_store_without_conditional_writes_that_demands_checksums_gets_equal_parts() {
    let setup = Setup::new();
    let node = setup.node(11);
    setup.s3.intercept(|request| {
        if request.header("if-none-match").is_some() {
            return Some(Answer::Refuse(501, "NotImplemented"));
        }
        // Only parts are refused, so that an upload has to begin again.
        let is_part = request.query.contains_key("partNumber");
        (is_part && request.header("x-amz-checksum-sha256").is_none()).then_some(NO_CHECKSUM)
    });
    setup.succeed(&setup.backup_line(&node), &[]);
    assert_eq!(setup.restored_rows(), 11);

    let requests = setup.s3.state().requests.clone();
    let of_upload = |id: &str, method: &str| -> Vec<usize> {
        let of_it =
            requests.iter().filter(|it| it.query.get("uploadId").is_some_and(|it| it == id));
        of_it.filter(|it| it.method == method).map(|it| it.bytes).collect()
    };
    assert_eq!(of_upload("0", "DELETE").len(), 1, "the refused upload is aborted");
    assert!(
        matches!(of_upload("1", "PUT")[..], [first, second, last] if first == second && last < first)
    );
    let mut conditional: Vec<_> =
        requests.iter().filter(|it| it.header("if-none-match").is_some()).collect();
    conditional.dedup_by_key(|request| request.key.clone());
    assert_eq!(conditional.len(), 1, "the refusal is remembered");
}

const NO_CHECKSUM: Answer =
    Answer::Refuse(400, "Content-MD5 OR x-amz-checksum- HTTP header is required");

#[test]
fn only_a_bucket_with_object_lock_gets_the_checksum_header() {
    let setup = Setup::new();
    let node = setup.node(0);
    let has_checksum = |request: &Request| request.header("x-amz-checksum-sha256").is_some();
    setup
        .s3
        .intercept(move |it| has_checksum(it).then_some(Answer::Refuse(400, "InvalidArgument")));
    setup.succeed(&setup.backup_line(&node), &[]);

    node.sql("INSERT INTO t VALUES (1)");
    setup.s3.intercept(move |it| (it.method == "PUT" && !has_checksum(it)).then_some(NO_CHECKSUM));
    setup.succeed(&setup.backup_line(&node), &[]);
    assert_eq!(setup.restored_rows(), 1);
}

/// The library gives up after four breaks, in the same way as after 30 seconds.
#[test]
fn a_download_resumes_for_as_long_as_it_makes_progress() {
    let setup = Setup::new();
    let node = setup.node(1);
    setup.succeed(&setup.backup_line(&node), &[]);
    setup.s3.intercept(|request| reads_snapshot(request).then_some(Answer::CutAfter(150_000)));
    assert_eq!(setup.restored_rows(), 1);
}

#[test]
fn a_download_does_not_join_two_versions_of_an_object() {
    let setup = Setup::new();
    let node = setup.node(1);
    setup.succeed(&setup.backup_line(&node), &[]);
    let resumes = |request: &Request| request.header("range").is_some();
    setup.s3.intercept(move |it| {
        reads_snapshot(it)
            .then(|| if resumes(it) { Answer::Hang } else { Answer::CutAfter(150_000) })
    });
    let (exit, said) = std::thread::scope(|scope| {
        let restore =
            scope.spawn(|| setup.run(&format!("restore {} --to out.db", setup.location), &[]));
        wait_until("the download resumes", || setup.s3.state().requests.iter().any(resumes));
        for object in setup.s3.state().objects.values_mut() {
            // The mock's ETag.
            object.modified.0 += 1;
        }
        setup.s3.heal();
        restore.join().unwrap()
    });
    assert!(exit != 0 && said.contains("replaced during the download"), "{said}");
}

#[test]
fn two_settings_that_name_different_stores_are_refused_with_both() {
    let setup = Setup::new();
    let node = setup.node(0);
    let other = S3::start();
    let both_generic =
        [("AWS_ENDPOINT_URL", &*setup.s3.endpoint), ("AWS_ENDPOINT", &*other.endpoint)];
    let overriding = [("AWS_ENDPOINT_URL_S3", &*other.endpoint)];
    assert_eq!(setup.check_config(&format!("backup.restore_from = '{}'", setup.location)).0, 0);
    for (exit, said) in [
        setup.run(&setup.backup_line(&node), &overriding),
        setup.run("config check -c checked.toml", &overriding),
        setup.run("backup list s3://bucket/shop", &both_generic),
    ] {
        assert!(
            exit == 2 && said.contains(&setup.s3.endpoint) && said.contains(&other.endpoint),
            "{said}"
        );
    }
    assert!(setup.s3.state().requests.is_empty());

    // These mean what they meant in 0.3.0.
    let same = format!("{}/", setup.s3.endpoint);
    setup.succeed(&setup.backup_line(&node), &[("AWS_ENDPOINT_URL", &other.endpoint)]);
    setup.succeed(&setup.backup_line(&node), &[("AWS_ENDPOINT_URL_S3", &same)]);
    setup.succeed(
        "backup list s3://bucket/shop",
        &[("AWS_ENDPOINT_URL_S3", &same), ("AWS_ENDPOINT_URL", &other.endpoint)],
    );
    assert!(other.state().requests.is_empty());
}

#[test]
fn a_mistyped_bucket_is_refused_with_both_of_its_meanings() {
    let setup = Setup::new();
    for key in ["backup.to", "databases.main.backup.restore_from"] {
        let check = |text: &str| {
            setup.check_config(&format!("node.relative_to = 'file'\n{key} = '{text}'"))
        };
        for typo in ["s3:/bucket", "s3:bucket", "s3//bucket", "S3:/bucket", "s3;//bucket"] {
            let (exit, said) = check(typo);
            assert!(
                exit == 2 && said.contains("s3://bucket") && said.contains(&format!("./{typo}")),
                "{said}"
            );
        }
        for folder in ["./s3:/bucket", "s3/bucket", "at-12:30", "file://s3:/bucket"] {
            assert_eq!(check(folder).0, 0, "{folder}");
        }
    }
}

#[test]
fn a_setting_that_fits_into_no_request_is_refused_without_a_panic() {
    let setup = Setup::new();
    let Setup { s3, location, .. } = &setup;
    let address = s3.endpoint.trim_start_matches("http://");
    for wrong in [
        format!("s3://bucket/shop?endpoint={address}"),
        format!("{location}999999"),
        format!("{location}%20"),
        format!("{location}&region=eu%0A"),
        location.replace("bucket", "<bucket>"),
        s3.location("a//b"),
        s3.location(&"long".repeat(20_000)),
    ] {
        for (exit, said) in [
            setup.run(&format!("backup list {wrong}"), &[]),
            setup.check_config(&format!("backup.to = '{wrong}'")),
        ] {
            assert!(exit == 2 && said.contains("BACKUP_PLACE_INVALID"), "{wrong}: {said}");
        }
    }
    let (_, said) = setup.run(&format!("backup list {location}"), &[("AWS_ACCESS_KEY_ID", "id\n")]);
    assert!(said.contains("line break"), "{said}");
}

#[test]
fn a_drill_may_not_write_to_its_source_under_an_absolute_path() {
    let setup = Setup::new();
    let to = setup.site.path("").canonicalize().unwrap().join("b");
    let (exit, said) = setup.check_config(&format!("[backup]\nrestore_from = 'b'\nto = {to:?}"));
    assert!(exit == 2 && said.contains("must only be read"), "{said}");
}

#[test]
fn config_check_opens_the_key_file() {
    let setup = Setup::new();
    fs::write(setup.site.path("short"), "7").unwrap();
    fs::write(setup.site.path("good"), "7".repeat(32)).unwrap();
    for key in ["to", "restore_from"] {
        let check =
            |file: &str| setup.check_config(&format!("[backup]\n{key} = 'b'\nkey_file = '{file}'"));
        let (exit, said) = check("short");
        assert!(exit == 2 && said.contains("BACKUP_KEY"), "{said}");
        // The check may run where the secrets are not.
        let (exit, said) = check("missing");
        assert!(exit == 0 && said.contains("missing cannot be read here"), "{said}");
        assert_eq!(check("good").0, 0);
    }
}

#[test]
#[cfg(feature = "aws")]
fn the_region_of_a_profile_counts_unless_another_is_named_or_the_store_rejects_it() {
    let setup = Setup::new();
    setup.succeed(&setup.backup_line(&setup.node(0)), &[]);
    fs::create_dir(setup.site.path(".aws")).unwrap();
    let profiles = "[default]\nregion = eu-west-1 # Ireland\n[profile other]\nregion = eu-west-2\n";
    fs::write(setup.site.path(".aws/config"), profiles).unwrap();
    for (parameter, variables, region) in [
        ("", None, "/eu-west-1/"),
        ("", Some(("AWS_PROFILE", "other")), "/eu-west-2/"),
        ("", Some(("AWS_REGION", "eu-west-3")), "/eu-west-3/"),
        ("&region=auto", Some(("AWS_REGION", "eu-west-3")), "/auto/"),
        ("", None, "/us-east-1/"),
    ] {
        setup.s3.intercept(move |request| {
            let is_wrong = !request.header("authorization").unwrap().contains(region);
            is_wrong.then_some(Answer::Refuse(301, "PermanentRedirect"))
        });
        setup.succeed(&format!("backup list {}{parameter}", setup.location), variables.as_slice());
    }
}
