//! The keys of a mirror and of `copy_file`.

use std::path::Path;

use syncline_cli::config::{Config, Sources};
use syncline_engine::{MirrorOptions, Role, Ship};

const SOURCE: &str = "mirror.source = 'sqlite:app.db'";
const FOLLOW: &str = "follow = ['http://a:8080']";

fn load(database: &str) -> Result<Config, String> {
    let sources = Sources {
        file: Some(("/etc/site/s.toml".into(), format!("[databases.main]\n{database}"))),
        environment: Vec::new(),
        flags: Vec::new(),
        host: "here".into(),
        read: &|_| Err(std::io::ErrorKind::NotFound.into()),
    };
    Config::load(&sources).map_err(|problems| problems.to_string())
}

#[test]
fn a_source_alone_gives_the_preset_with_the_engines_defaults() {
    for (more, role) in [("", Role::Writer), (FOLLOW, Role::Reader)] {
        let database = load(&format!("{SOURCE}\n{more}")).unwrap().databases.remove(0);
        assert_eq!((database.role, database.ship), (role, Ship::Stream));
        assert_eq!(database.acknowledge.to_string(), "disk");
        let replication = database.replication();
        assert!(replication.own_disk && !replication.inherit_acknowledge);
        assert_eq!(replication.mirror, Some(MirrorOptions::of("app.db")));
    }
    assert!(load(&format!("preset = 'mirror'\n{FOLLOW}")).unwrap().databases[0].mirror.is_none());
    load(&format!("{SOURCE}\nqueue = 'http://q:8080'\nbackup.to = 'backups'")).unwrap();
}

#[test]
fn both_forms_of_a_source_start_from_the_files_folder_if_asked() {
    for source in ["app.db", "sqlite:app.db"] {
        let config = load(&format!("mirror.source = '{source}'\n[node]\nrelative_to = 'file'"));
        let mirror = config.unwrap().databases.remove(0).mirror.unwrap();
        assert_eq!(mirror.source, Path::new("/etc/site/app.db"));
    }
}

#[test]
fn what_cannot_work_is_refused_with_its_reason() {
    for (database, reason) in [
        ("preset = 'mirror'", "mirror.source is missing"),
        ("mirror.every = '1s'", "mirror.source is missing"),
        ("mirror.source = ''", "sqlite:PATH"),
        ("mirror.source = 'postgres://u:secret@h/d'", "not supported"),
        ("mirror.source = 'mysql://u:secret@h/d'", "sqlite:PATH"),
        ("mirror.source = 'syncline-data/main.db'", "the same file"),
        ("SOURCE\ncopy_file = './app.db'", "the same file"),
        ("SOURCE\n[databases.other]\nSOURCE", "the same file"),
        ("SOURCE\norder = 'manager'", "the application orders"),
        ("SOURCE\norder = 'clock'", "the application orders"),
        ("SOURCE\npreset = 'leader'", "only the preset `mirror`"),
        ("SOURCE\nacknowledge = 'all'", "asynchronous"),
        ("SOURCE\nworking_copy = 'memory'", "on disk"),
        ("SOURCE\nFOLLOW\nworking_copy = 'memory'", "on disk"),
        ("SOURCE\nmirror.max_delete = '120%'", "a share"),
        ("[template]\nSOURCE", "is not a key"),
        ("copy_file = 'r.db'", "a disk of its own"),
        ("FOLLOW\ncopy_file = 'r.db'\nworking_copy = 'memory'", "has no file"),
    ] {
        let problems =
            load(&database.replace("SOURCE", SOURCE).replace("FOLLOW", FOLLOW)).unwrap_err();
        assert!(
            problems.contains(reason) && !problems.contains("secret"),
            "{database}\n{problems}"
        );
    }
}

#[test]
fn a_source_can_stay_relative_to_the_applications_directory() {
    let text =
        format!("{SOURCE}\nmirror.relative_to = 'working-directory'\n[node]\nrelative_to = 'file'");
    let mirror = load(&text).unwrap().databases.remove(0).mirror.unwrap();
    assert_eq!(mirror.source, Path::new("app.db"));
    assert!(load(&format!("{SOURCE}\nmirror.relative_to = 'home'")).is_err());
}
