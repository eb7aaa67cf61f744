//! A connection string, an unexpanded variable or `~` does not become a local file or folder.

use std::fs;
use std::path::PathBuf;

use crate::support::ports::Ports;
use crate::support::program::command;

const REFUSED: &str = "PATH_AMBIGUOUS";

/// A working directory with `a.db`. Its own name looks like a variable, which must not matter.
struct Folder {
    path: PathBuf,
    _parent: tempfile::TempDir,
}

impl Folder {
    fn new() -> Folder {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("$work");
        fs::create_dir(&path).unwrap();
        let source = rusqlite::Connection::open(path.join("a.db")).unwrap();
        let sql = "PRAGMA journal_mode = WAL; CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1)";
        source.execute_batch(sql).unwrap();
        Folder { path, _parent: parent }
    }

    fn run(&self, arguments: &[&str]) -> (i32, String) {
        let output = command(arguments).current_dir(&self.path).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!text.contains("hunter2"), "{arguments:?}: {text}");
        (output.status.code().unwrap(), text)
    }

    fn names(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.path).unwrap();
        let mut names: Vec<_> = entries.map(|it| it.unwrap().path()).collect();
        names.sort();
        names
    }

    fn assert_refused(&self, arguments: &[&str]) {
        let before = self.names();
        let (exit, said) = self.run(arguments);
        assert!(exit == 2 && said.contains(REFUSED), "{arguments:?}: {said}");
        assert_eq!(self.names(), before, "{arguments:?}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_name_that_was_meant_as_something_else_is_refused() {
    let folder = Folder::new();
    for name in [
        "host=db1 user=app password=hunter2 dbname=shop",
        "host=/run/postgresql dbname=shop",
        "user = app host = db1",
        "dbname=shop",
        "password=hunter2",
        "Server=db1;Database=shop;Pwd=hunter2;",
        "Driver={PostgreSQL};Trusted_Connection=yes",
        "Data Source=app.db",
        "jdbc:oracle:thin:app/hunter2@db1",
        "app:hunter2@tcp(db1:3306)/shop",
        "app:hunter2@db1/shop",
        "postgress:/app:hunter2@db1/shop",
        "postgres//app:hunter2@db1/shop",
        "sqlite:postgres://app:hunter2@db1/shop",
        "sqlite3:b.db",
        "sqlite:b.db?mode=rwc",
        "file:$B?mode=rwc",
        "db1:5432/shop",
        "app@db1:shop",
        "$B",
        "$1",
        "$b.db",
        "sqlite:${B}",
        "copy-$(date).db",
        "copies/shop$N.db",
        "%DB%",
        "{{ .Values.b }}",
        "~",
        "~/b.db",
        "~app/b.db",
    ] {
        folder.assert_refused(&["sync", "a.db", name, "--create"]);
    }
}

/// An unset variable gives an empty argument, for which SQLite opens a temporary database.
#[test]
fn a_sync_into_no_file_does_not_succeed_silently() {
    let folder = Folder::new();
    for b in ["", "sqlite:", "file:", "sqlite:file:?mode=rwc"] {
        let (exit, said) = folder.run(&["sync", "a.db", b, "--create"]);
        assert!(exit == 2 && said.contains("address is empty"), "{b:?}: {said}");
    }
    for b in [":memory:", "file::memory:", "file:b?mode=memory"] {
        let (exit, said) = folder.run(&["sync", "a.db", b, "--create"]);
        assert!(exit == 0 && said.contains("warning: B is in memory"), "{b}: {said}");
    }
    assert_eq!(folder.run(&["sync", "a.db", "file:b.db?mode=rwc", "--create"]).0, 0);
    assert!(folder.path.join("b.db").exists());
}

#[test]
fn an_ordinary_name_is_created_and_the_user_is_told() {
    let folder = Folder::new();
    for name in [
        "a=b.db",
        "price$.db",
        "Outer$Inner.db",
        "backup~",
        "~lock.db",
        "2027-01-03T10:00.db",
        "at-12:30",
        "dt=2027/x.db",
        "host=web1/user=7/x.db",
        "server=a.db",
        "me@home.db",
        "100%.db",
        "caf%C3%A9.db",
        "copy (2).db",
        "./$B",
        "./~/b.db",
        "./dbname=shop",
        "dt=2027/./$B",
    ] {
        let file = folder.path.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        let (exit, said) = folder.run(&["sync", "a.db", name, "--create"]);
        assert!(exit == 0 && !said.contains("warning"), "{name}: {said}");
        let created = format!("created the SQLite file {}", file.canonicalize().unwrap().display());
        assert!(said.contains(&created), "{name}: {said}");
    }
    assert!(!folder.run(&["sync", "a.db", "a=b.db"]).1.contains("created"));
    let (_, said) = folder.run(&["sync", "a.db", "file:uri.db?mode=rwc", "--create"]);
    assert!(said.contains("created the SQLite file") && said.contains("/uri.db\n"), "{said}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_argument_that_creates_a_path_is_checked() {
    let folder = Folder::new();
    let ports = Ports::reserve(1);
    let node = format!("http://{}", ports.address(0));
    for name in ["$PLACE", "~/place", "host=db1 password=hunter2"] {
        for line in [
            "sync a.db PATH --dry-run --create",
            "sync NODE PATH --log",
            "sync a.db b.db --create --state PATH",
            "backup a.db --to PATH",
            "backup a.db --to backups --data-dir PATH",
            "backup NODE --to PATH",
            "backup NODE --to PATH --follow",
            "restore a.db --to PATH",
            "export NODE --to PATH",
            "run --mirror a.db --backup PATH -- true",
            "run --mirror PATH --backup backups -- true",
            "run --mirror a.db --backup backups --data-dir PATH -- true",
            "serve --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --data-dir PATH",
            "serve --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --mirror PATH",
            "init --compose --out PATH",
            "token create app --scope main:read --file PATH",
        ] {
            let words = line.split(' ').map(|word| match word {
                "PATH" => name,
                "NODE" => &node,
                word => word,
            });
            folder.assert_refused(&Vec::from_iter(words));
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_setting_is_judged_as_it_was_written() {
    let folder = Folder::new();
    let check = ["config", "check", "-c", "node.toml"];
    for setting in [
        "node.data_dir = 'PATH'",
        "node.audit_log = 'PATH'",
        "backup.to = 'PATH'",
        "backup.to = 'file://PATH'",
        "databases.main.backup.to = 'PATH'",
        "databases.main.backing = 'sqlite:PATH'",
        "databases.main.mirror.source = 'sqlite:PATH'",
        "databases.main = { preset = 'leader', copy_file = 'PATH' }",
    ] {
        for base in ["file", "working-directory"] {
            let write = |name| {
                let text =
                    format!("node.relative_to = '{base}'\n{}", setting.replace("PATH", name));
                fs::write(folder.path.join("node.toml"), text).unwrap();
            };
            for name in ["~/x", "${X}"] {
                write(name);
                folder.assert_refused(&check);
            }
            for name in ["x", "./~/x"] {
                write(name);
                let (exit, said) = folder.run(&check);
                assert!(exit == 0 && !said.contains("warning"), "{setting}, {name}: {said}");
            }
        }
    }
    for keys in ["b = '$B'", "b_file = 'b.url'", "b = 'b.db'\nstate = '~/state'"] {
        fs::write(folder.path.join("b.url"), "host=db1 password=hunter2\n").unwrap();
        fs::write(folder.path.join("syncs.toml"), format!("[[sync]]\na = 'a.db'\n{keys}")).unwrap();
        folder.assert_refused(&["sync", "-c", "syncs.toml"]);
    }
}

#[test]
fn the_environment_is_judged_in_place_of_the_setting_that_it_overrides() {
    let folder = Folder::new();
    for (in_file, variable, exit) in [("~/x", "x", 0), ("x", "~/x", 2)] {
        let text = format!("node.relative_to = 'file'\nbackup.to = '{in_file}'");
        fs::write(folder.path.join("node.toml"), text).unwrap();
        let mut check = command(&["config", "check", "-c", "node.toml"]);
        let output = check.current_dir(&folder.path).env("SYNCLINE__BACKUP__TO", variable).output();
        assert_eq!(output.unwrap().status.code(), Some(exit), "{variable}");
    }
}

#[test]
fn a_path_that_holds_data_keeps_working_with_a_warning() {
    let folder = Folder::new();
    let warns = |arguments: &[&str]| {
        let (exit, said) = folder.run(arguments);
        assert!(exit == 0 && said.contains("put ./ in front"), "{arguments:?}: {said}");
        said
    };
    for name in ["$B", "host=db1 password=hunter2"] {
        assert_eq!(folder.run(&["sync", "a.db", &format!("./{name}"), "--create"]).0, 0);
        warns(&["sync", "a.db", name]);
    }
    warns(&["sync", "a.db", folder.path.join("new.db").to_str().unwrap(), "--create"]);
    folder.assert_refused(&["sync", "a.db", folder.path.join("$C").to_str().unwrap()]);

    fs::create_dir(folder.path.join("$BACKUP")).unwrap();
    folder.assert_refused(&["backup", "a.db", "--to", "$BACKUP"]);
    let (exit, said) = folder.run(&["run", "--mirror", "a.db", "--backup", "./~/bk", "--", "true"]);
    assert!(exit == 0 && said.contains("created the local folder"), "{said}");
    for line in
        warns(&["run", "--json", "--mirror", "a.db", "--backup", "~/bk", "--", "true"]).lines()
    {
        serde_json::from_str::<serde_json::Value>(line).expect(line);
    }
    // The default data directory is named after the file, and does not exist yet.
    warns(&["backup", "$B", "--to", "of-b"]);
}
