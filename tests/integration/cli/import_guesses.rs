//! What `import` makes of doubtful CSV files, and of JSON.

use std::io::Write;

use super::import::{import, node, said};
use crate::support::process::Node;
use crate::support::program::{command, exit_and_text};

struct Importer {
    node: Node,
    dir: tempfile::TempDir,
}

impl Importer {
    fn new() -> Importer {
        let dir = tempfile::tempdir().unwrap();
        Importer { node: node(dir.path()), dir }
    }

    /// `options` ends with the one that takes the file. Returns the exit code and the output.
    fn import(&self, table: &str, options: &str, content: impl AsRef<[u8]>) -> (i32, String) {
        let path = self.dir.path().join("input");
        std::fs::write(&path, content).unwrap();
        let mut arguments = vec!["--table", table];
        arguments.extend(options.split(' ').chain(path.to_str()));
        let output = import(&self.node, &arguments);
        (output.status.code().unwrap(), said(&output))
    }

    fn imported(&self, table: &str, options: &str, content: impl AsRef<[u8]>) -> String {
        let (code, text) = self.import(table, options, content);
        assert_eq!(code, 0, "{text}");
        text
    }

    /// The rows as JSON Lines.
    fn sql(&self, sql: &str) -> String {
        let (code, text) =
            exit_and_text(&["shell", &self.node.listen.to_string(), "--format", "json", "-c", sql]);
        assert_eq!(code, 0, "{text}");
        text
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_point_beside_decimal_commas_is_not_guessed() {
    let to = Importer::new();
    let german = "price;quantity;weight\n12,50;3;0.5\n0,05;2.500;2.500\n";
    let text = to.imported("t", "--csv", german);
    assert!(
        text.contains("quantity: its numbers stay text") && !text.contains("weight:"),
        "{text}"
    );
    assert_eq!(
        to.sql("SELECT quantity, weight FROM t LIMIT 1, 1"),
        "{\"quantity\":\"2.500\",\"weight\":2.5}\n"
    );

    to.sql("CREATE TABLE old (price, quantity REAL, weight)");
    let text = to.imported("old", "--csv", german);
    assert!(text.contains("quantity: a point was read as the decimal separator"), "{text}");

    // A table that exists needs no survey, so the evidence comes after the sample.
    let padding = format!("{};1;1\n", "x".repeat(1 << 20)).repeat(9);
    let text = to.imported(
        "old",
        "--csv",
        format!("price;quantity;weight\n1;2.500;1\n{padding}1,5 €;1;1\n"),
    );
    assert!(text.contains("quantity: a point was read as the decimal separator"), "{text}");
}

#[test]
fn exports_of_spreadsheets_give_the_rows_of_a_clean_file() {
    let to = Importer::new();
    let comments = "# a remark\n".repeat(12) + "id,price,kg\n1,1250.5,1.25\n2,3,2\n";
    let variants = [
        &comments,
        "Prices, 2024\n\nid;price;kg\n1;1250,50;1,250\n2;3;2\n",
        "id,price,kg\r1,1250.5,1.25\r,,\r2,3,2\r,,\r",
        ";Prices;;;;\r\n;;;;;\r\n;id;price;kg;;\r\n;1;1.250,50;1,25;;\r\n;2;3;2;;\r\n",
    ];
    let expected = "{\"id\":1,\"price\":1250.5,\"kg\":1.25}\n{\"id\":2,\"price\":3.0,\"kg\":2.0}\n";
    for (index, variant) in variants.iter().enumerate() {
        assert!(to.imported(&format!("t{index}"), "--csv", variant).contains("note: skipped"));
        assert_eq!(to.sql(&format!("SELECT * FROM t{index}")), expected, "{variant}");
    }
    assert!(
        to.imported("either", "--csv", "id;kg\n1;1,250\n").contains("--decimal , or --decimal .")
    );
}

#[test]
fn an_unnamed_or_repeated_column_gets_a_name_and_a_note() {
    let to = Importer::new();
    for (table, content) in [("pandas", ",a,A\nx,1,2\n"), ("r", "\"a\"\t\"A\"\n\"x\"\t1\t2\n")] {
        let text = to.imported(table, "--csv", content);
        assert!(text.contains("is called c1") && text.contains("is called A_2"), "{text}");
        assert_eq!(to.sql(&format!("SELECT * FROM {table}")), "{\"c1\":\"x\",\"a\":1,\"A_2\":2}\n");
    }
}

#[test]
fn quotation_marks_join_no_rows_unless_that_is_confirmed() {
    let to = Importer::new();
    let joining = "id\ttitle\n1\t\"Heroes\n2\tSingle 7\"\n";
    for content in [joining, "id\ttitle\n1\t\"Hello\" again\n", "id\ttitle\n1\t\"Heroes\n"] {
        let (code, text) = to.import("t", "--csv", content);
        assert!(code == 1 && text.contains("--quote none"), "{content}: {text}");
    }
    to.imported("t", "--quote none --csv", joining);
    assert_eq!(
        to.sql("SELECT title FROM t"),
        "{\"title\":\"\\\"Heroes\"}\n{\"title\":\"Single 7\\\"\"}\n"
    );
    assert!(to.imported("joined", "--quote double --csv", joining).contains("1 row imported"));
    assert!(
        to.imported("cell", "--csv", "id\ttext\n1\t\"two\nlines\"\n").contains("1 row imported")
    );
}

#[test]
fn an_object_around_the_rows_is_not_imported_as_one_row() {
    let to = Importer::new();
    let answer = r#"{"count": 2, "data": [{"id": 1}, {"id": 2}]}"#;
    let (code, text) = to.import("t", "--jsonl", answer);
    assert!(code == 2 && text.contains("list under \"data\""), "{text}");
    assert!(to.imported("one", "--jsonl", format!("[{answer}]")).contains("1 row imported"));
    assert!(to.imported("two", "--jsonl", answer.repeat(2)).contains("2 rows imported"));
}

#[test]
fn a_dump_that_the_shell_cannot_load_names_the_import() {
    let to = Importer::new();
    let path = to.dir.path().join("script");
    for (start, is_dump) in [("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n", true), ("", false)]
    {
        std::fs::write(&path, format!("{start}PRAGMA writable_schema=ON;\n")).unwrap();
        let mut shell = command(&["shell", &to.node.listen.to_string()]);
        let output = shell.stdin(std::fs::File::open(&path).unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(said(&output).contains("import URL --sqlite"), is_dump, "{}", said(&output));
    }
}

#[test]
fn a_first_row_that_looks_like_data_gets_a_note() {
    let to = Importer::new();
    assert!(to.imported("a", "--csv", "1,Ada\n2,Grace\n").contains("--no-header"));
    assert!(
        to.imported("b", "--columns day,name --csv", "2024-01-31,Ada\n2024-02-01,Bo\n")
            .contains("--no-header")
    );
    assert!(!to.imported("c", "--csv", "id,2nd name\n2,Grace\n").contains("note"));
}

#[test]
fn csv_refuses_json_sql_and_endless_records_with_the_cause() {
    let to = Importer::new();
    let commas = ",".repeat(1 << 20);
    for (content, cause) in [
        ("{\"id\":1}\n{\"id\":2}\n", "--jsonl"),
        ("\u{feff}[\r\n  {\r\n    \"id\": 1\r\n  }\r\n]", "--jsonl"),
        ("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n", "syncline shell"),
        ("-- a dump\n\ninsert into t values (1);\n", "syncline shell"),
        (&commas, "more than 32,767 fields"),
        (&format!("a,b\n1,{commas}"), "more than 32,767 fields"),
    ] {
        let (code, text) = to.import("t", "--csv", content);
        assert!(code != 0 && text.contains(cause), "{content:.40}: {text}");
    }
    to.imported("documents", "--delimiter tab --no-header --csv", "{\"id\":1}\n");
    to.imported("first_field", "--no-header --csv", "{\"a\":1}\t5\n");
    to.imported("periods", "--csv", "Begin;End\n1;2\n");
    to.imported("brackets", "--csv", "[id],[name]\n1,a\n");
}

#[test]
fn a_byte_order_mark_or_the_option_names_the_encoding() {
    let to = Importer::new();
    let little = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let big = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
    let variants = [
        ("--csv", little("\u{feff}id\tcity\r\n1\tŁódź\r\n")),
        ("--jsonl", big("\u{feff}{\"id\":1,\"city\":\"Łódź\"}")),
        ("--encoding UTF-16LE --csv", little("id,city\n1,Łódź\n")),
        ("--encoding windows-1250 --csv", b"id,city\n1,\xa3\xf3d\x9f\n".to_vec()),
        ("--encoding cp1250 --jsonl", b"{\"id\":1,\"city\":\"\xa3\xf3d\x9f\"}".to_vec()),
        ("--encoding windows-1250 --csv", "\u{feff}id,city\n1,Łódź\n".into()),
    ];
    for (index, (options, content)) in variants.iter().enumerate() {
        to.imported(&format!("t{index}"), options, content);
        let rows = to.sql(&format!("SELECT * FROM t{index}"));
        assert_eq!(rows, "{\"id\":1,\"city\":\"Łódź\"}\n", "{index}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn invalid_bytes_after_the_sample_report_the_imported_rows_and_the_option_resumes() {
    let to = Importer::new();
    let rows = format!("{}\n", "x".repeat(1 << 16)).repeat(130);
    let content = [b"name\n".as_slice(), rows.as_bytes(), b"Zo\xeb\n"].concat();

    let (code, text) = to.import("t", "--csv", &content);
    assert_eq!(code, 1, "{text}");
    for words in ["line 132 is not UTF-8", "--encoding", "rows imported so far"] {
        assert!(text.contains(words), "{text}");
    }

    assert!(to.imported("t", "--encoding windows-1252 --csv", &content).contains("resuming"));
    let found = to.sql("SELECT count(*) AS n, min(name) AS name FROM t");
    assert_eq!(found, "{\"n\":131,\"name\":\"Zoë\"}\n");
}

#[test]
fn ordinary_variants_of_json_give_the_same_rows() {
    let to = Importer::new();
    let lines = concat!(
        r#"{"id":1,"zip":"007","price":2.5,"mixed":"1","tags":["a b",{"k":null}],"ok":true}"#,
        "\n",
        r#"{"ID":9007199254740993,"price":3,"mixed":1,"zip":"Zoë\n","big":123456789012345678901,"ok":null}"#,
        "\n",
    );
    let expected = concat!(
        r#"{"id":1,"zip":"007","price":2.5,"mixed":"1","tags":"[\"a b\",{\"k\":null}]","ok":1,"big":null}"#,
        "\n",
        r#"{"id":9007199254740993,"zip":"Zoë\n","price":3.0,"mixed":1,"tags":null,"ok":null,"big":"123456789012345678901"}"#,
        "\n",
    );
    let array = format!("[{}]", lines.trim_end().replace('\n', ","));
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(lines.as_bytes()).unwrap();
    let variants: [Vec<u8>; 6] = [
        lines.into(),
        format!("\u{feff}{}", lines.replace('\n', "\r\n\r\n")).into(),
        array.replace(",", " ,\n  ").into(),
        array.into(),
        gzip.finish().unwrap(),
        // This is what `shell --format json` prints.
        expected.into(),
    ];
    for (index, variant) in variants.iter().enumerate() {
        to.imported(&format!("t{index}"), "--primary-key id --jsonl", variant);
        assert_eq!(to.sql(&format!("SELECT * FROM t{index}")), expected, "{index}");
    }

    let utf16 = Vec::from_iter(lines.encode_utf16().flat_map(u16::to_le_bytes));
    for (content, cause) in [
        (&utf16[..], "UTF-16"),
        (b"{\"a\":\"Zo\xeb\"}", "not UTF-8"),
        (b"id,name\n1,a\n", "--csv"),
        (b"{\"a\":NaN}", "no NaN"),
        (b"{\"a\":1,\"A\":2}", "twice"),
        (b"[]", "no columns"),
    ] {
        let (code, text) = to.import("refused", "--jsonl", content);
        assert!(code != 0 && text.contains(cause), "{cause}: {text}");
    }
}

#[test]
fn json_resumes_after_a_refused_row_and_a_missing_key_gets_its_default() {
    let to = Importer::new();
    to.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, state TEXT DEFAULT 'new')");
    let row = |id| {
        if id % 2 == 0 {
            format!("{{\"id\":{id}}}\n")
        } else {
            format!("{{\"state\":7,\"id\":{id}}}\n")
        }
    };
    let whole: String = (1..=500).map(row).collect();
    let options = "--batch 1KiB --jsonl";
    let (code, text) = to.import("t", options, whole.replace("{\"id\":300}", "{\"id\":2}"));
    assert!(code == 1 && text.contains("line 300"), "{text}");
    let (code, text) = to.import("t", options, whole.replace("{\"id\":400}", "{\"other\":2}"));
    assert!(code == 2 && text.contains("line 400: the table t has no column other"), "{text}");
    assert!(to.imported("t", options, &whole).contains("resuming"));
    assert_eq!(
        to.sql("SELECT state, count(*) AS n FROM t GROUP BY 1"),
        "{\"state\":\"7\",\"n\":250}\n{\"state\":\"new\",\"n\":250}\n"
    );
}

#[test]
fn json_invents_no_key_and_names_the_refused_object_of_a_long_line() {
    let to = Importer::new();
    let options = "--primary-key id --jsonl";
    let (code, text) = to.import("a", options, "{\"id\":1}\n{\"v\":2}\n{\"id\":5}\n");
    assert!(code == 1 && text.contains("line 2: the column id is the primary key"), "{text}");
    let (code, text) = to.import("b", options, r#"[{"id":1},{"id":2},{"id":1},{"id":4}]"#);
    assert!(code == 1 && text.contains("object 3: UNIQUE"), "{text}");

    to.sql("CREATE TABLE c (id INTEGER PRIMARY KEY, v)");
    let late = format!("{{\"v\":\"{}\"}}\n", "x".repeat(1 << 20)).repeat(9) + "{\"id\":1}\n";
    assert_eq!(to.import("c", "--jsonl", late).0, 1);
    to.imported("c", "--jsonl", "{\"v\":7}\n{\"v\":8}\n");
    assert_eq!(to.sql("SELECT id FROM c WHERE v = 8"), "{\"id\":2}\n");
}
