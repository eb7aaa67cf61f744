//! Tables, values and requests that could mix up the rows of sites are refused.

use syncline_base::change::ValueRef;
use syncline_sync::endpoint::Engine::{self, Mysql, Postgres, Sqlite};
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Batch, Plan, canon};

use super::super::gateway::Gateway;
use super::{CENTRAL, Centre, SOURCE, plan_of};
use crate::support::program::exit_and_text;

const ALL: &[Engine] = &[Sqlite, Postgres, Mysql];

/// The engines, whether the table is safe, and the end of its definition. `@` stands for the table's name.
const CONSTRAINTS: &[(&[Engine], bool, &str)] = &[
    (ALL, false, ", PRIMARY KEY (id))"),
    (ALL, false, ", PRIMARY KEY (site, id), UNIQUE (v))"),
    (ALL, true, ", PRIMARY KEY (id, site), UNIQUE (v, site))"),
    (&[Sqlite, Postgres], false, "); CREATE UNIQUE INDEX @_i ON @ (v) WHERE site <> ''"),
    (&[Sqlite, Postgres], false, "); CREATE UNIQUE INDEX @_i ON @ (lower(site), v)"),
    (&[Sqlite, Postgres], true, "); CREATE UNIQUE INDEX @_i ON @ (abs(v), site) WHERE v > 0"),
    (&[Postgres], false, ", UNIQUE (v) INCLUDE (site))"),
    (&[Postgres], false, ", EXCLUDE (v WITH =))"),
    (&[Postgres], true, ", EXCLUDE (v WITH =, site WITH =))"),
    (&[Mysql], false, ", UNIQUE (site(2), v))"),
    (ALL, false, ", FOREIGN KEY (v) REFERENCES shared (id) ON DELETE CASCADE)"),
    (ALL, true, ", FOREIGN KEY (v) REFERENCES shared (id))"),
    (ALL, false, ", o varchar(9), FOREIGN KEY (o, v) REFERENCES t (site, id) ON UPDATE CASCADE)"),
    (ALL, false, ", FOREIGN KEY (site, v) REFERENCES t (site, id) ON DELETE SET NULL)"),
    (ALL, false, ", FOREIGN KEY (site, v) REFERENCES t (site, id) ON UPDATE SET NULL)"),
    (&[Sqlite, Postgres], false, ", FOREIGN KEY (site, v) REFERENCES t ON DELETE SET DEFAULT)"),
    (&[Sqlite, Postgres], true, ", FOREIGN KEY (SITE, v) REFERENCES T ON DELETE CASCADE)"),
];

#[test]
fn keys_that_relate_different_sites_are_refused() {
    for centre in Centre::of_each_engine() {
        let cases = CONSTRAINTS.iter().filter(|(engines, ..)| engines.contains(&centre.engine));
        let mut cases: Vec<_> = cases.map(|(_, is_safe, end)| (*is_safe, *end)).collect();
        let since_15 = "pg_attribute WHERE attname = 'confdelsetcols'";
        if centre.engine == Postgres && centre.rows("count(*)", since_15) == ["1"] {
            cases.push((true, ", FOREIGN KEY (site, v) REFERENCES t ON DELETE SET NULL (v))"));
            cases.push((false, ", FOREIGN KEY (site, v) REFERENCES t ON DELETE SET NULL (site))"));
        }
        let mut schema = format!("{CENTRAL}; CREATE TABLE shared (id int PRIMARY KEY)");
        for (n, (_, end)) in cases.iter().enumerate() {
            let table = format!("; CREATE TABLE @ (site varchar(9), id integer, v int{end}");
            schema += &table.replace('@', &format!("t{n}"));
        }
        centre.execute(&schema);
        let mut view = centre.view("site=a");
        for (n, (is_safe, end)) in cases.into_iter().enumerate() {
            let plan = plan_of(&mut *view, &format!("t{n}"));
            let error = view.count(&plan).err();
            let code = error.as_ref().map(|error| error.code());
            assert_eq!(
                code,
                (!is_safe).then_some("SITE_KEYS"),
                "{}{end}: {error:?}",
                centre.engine
            );
        }
        // Unsafe foreign keys refer to this table.
        centre.refuses("SITE_KEYS", "sync", &centre.source("a", SOURCE), &["--site", "site=a"]);
        assert_eq!(centre.rows("count(*)", "t"), ["0"]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn only_the_stored_spelling_names_a_site() {
    let uuid = "6ba7b810-9dad-11d1-80b4-00c04fd430c8";
    let with_uuid: &[Engine] =
        if crate::support::mariadb::is_mysql() { &[Postgres] } else { &[Postgres, Mysql] };
    let cases: [(&[Engine], &str, &str, &str); 6] = [
        (ALL, "int", "7", "07"),
        (ALL, "numeric(5)", "8", "8.0"),
        (&[Postgres, Mysql], "char(3)", "ab", "ab c"),
        (with_uuid, "uuid", uuid, &uuid.to_uppercase()),
        (&[Mysql], "binary(16)", uuid, &uuid.replace('-', "")),
        (&[Sqlite], "uuid", uuid, "1e3"),
    ];
    for centre in Centre::of_each_engine() {
        let a = centre.source("a", SOURCE);
        for (_, declared, stored, other) in cases.iter().filter(|c| c.0.contains(&centre.engine)) {
            let table = CENTRAL.replace("varchar(9)", declared);
            centre.execute(&format!("DROP TABLE IF EXISTS t; {table}"));
            centre.run(0, "sync", &a, &["--site", &format!("site={stored}")]);
            centre.refuses("SITE_VALUE", "sync", &a, &["--site", &format!("site={other}")]);
            assert_eq!(centre.rows("id", "t"), ["1", "2"]);
        }
    }
    for malformed in ["north", "site=", "=north", "site=north ", "site=a\nb"] {
        let (exit, text) = exit_and_text(&["diff", "a.db", "b.db", "--site", malformed]);
        assert!(exit == 2 && text.contains("does not name a site"), "{text}");
    }
}

#[test]
fn the_site_column_must_exist_in_b_and_only_there() {
    let centre = Centre::new(Sqlite).unwrap();
    centre.execute(CENTRAL);
    let a = centre.source("a", SOURCE);
    centre.refuses("SITE_COLUMN", "diff", &a, &["--site", "shop=a"]);
    centre.refuses("SITE_COLUMN", "sync", &a, &["--site", "shop=a", "--create"]);
    centre.source("a", "ALTER TABLE t ADD Site TEXT");
    centre.refuses("SITE_COLUMN", "diff", &a, &["--site", "site=a"]);
    centre.refuses("SITE_COLUMN", "sync", &a, &["--site", "site=a", "--create"]);
    assert_eq!(centre.rows("count(*)", "t"), ["0"]);
}

#[test]
fn a_plan_reaches_nothing_outside_the_view() {
    let centre = Centre::new(Sqlite).unwrap();
    centre.execute(&format!("{CENTRAL}; CREATE TABLE staff (id int PRIMARY KEY, v int)"));
    centre.run(0, "sync", &centre.source("a", SOURCE), &["--site", "site=a"]);
    let mut view = centre.view("site=b");
    let tables = view.tables().unwrap();
    assert!(tables.len() == 1 && tables[0].rows.is_none(), "{tables:?}");
    assert_eq!(view.state("").unwrap(), []);
    let usual = plan_of(&mut *view, "t");
    let with_column = |name: &str, declared: &str| {
        let mut plan = usual.clone();
        plan.columns[1].name = name.into();
        plan.columns[1].declared = declared.into();
        plan
    };
    for plan in &[
        Plan { table: "staff".into(), ..usual.clone() },
        Plan { table: "_syncline_sync".into(), ..usual.clone() },
        Plan { key: 3, ..usual.clone() },
        with_column("site", "varchar(9)"),
        with_column("SITE", "varchar(9)"),
        with_column("rowid", "INT"),
        with_column("v", "text"),
    ] {
        assert!(view.count(plan).is_err(), "{plan:?}");
        assert!(view.apply(&Batch { plan, puts: &[], deletes: &[], state: &[] }).is_err());
    }
    view.newest(&usual).unwrap_err();
    view.create(&["DROP TABLE t".into()]).unwrap_err();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_sync_without_its_site_is_refused() {
    for centre in Centre::of_each_engine() {
        centre.execute(
            "CREATE TABLE t (site varchar(9) NOT NULL, region int NOT NULL DEFAULT 1, id int NOT NULL, v int, \
             PRIMARY KEY (site, region, id))",
        );
        let a = centre.source("a", SOURCE);
        let state = centre.path("state.json");
        centre.run(0, "sync", &a, &["--site", "site=a", "--state", &state]);
        centre.source("a", "DELETE FROM t");
        for options in [&["--dry-run"][..], &["--state", &state], &["--site", "region=1"]] {
            centre.refuses("SITE_REQUIRED", "sync", &a, &[options, &["--yes"]].concat());
        }
        // A client that makes no check of its own.
        let gateway = Gateway::start(centre.address.as_ref(), &[]);
        let mut remote = open(&gateway.url, Access::Write).unwrap();
        let plan = &plan_of(&mut *remote, "t");
        let key = [ValueRef::Text("a"), ValueRef::Integer(1), ValueRef::Integer(1)];
        let batch = Batch { plan, puts: &[], deletes: &[canon::encode_key(key)], state: &[] };
        assert_eq!(remote.apply(&batch).unwrap_err().code(), "SITE_REQUIRED");
        assert_eq!(centre.rows("site, id", "t"), ["a 1", "a 2"]);
        // Without the site column, it is an ordinary table again.
        centre.execute("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, v int)");
        centre.run(0, "sync", &a, &[]);
    }
}
