use rusqlite::Connection;

fn connection() -> Connection {
    let connection = Connection::open_in_memory().unwrap();
    super::install(&connection).unwrap();
    connection
}

/// The value as a SQL literal, or the error.
fn value(connection: &Connection, expression: &str) -> String {
    let result =
        connection.query_row(&format!("SELECT quote(({expression}))"), [], |row| row.get(0));
    result.unwrap_or_else(|error| error.to_string())
}

/// Each line is `expression => value`.
fn check(cases: &str) {
    let connection = connection();
    for case in cases.lines().map(str::trim).filter(|case| !case.is_empty()) {
        let (expression, expected) = case.split_once(" => ").unwrap();
        assert_eq!(value(&connection, expression), expected, "{expression}");
    }
}

#[test]
fn sqlite_has_what_other_builds_switch_on() {
    check(
        "floor(2.5) + ceil(0.5) + sqrt(4) + pow(2, 3) + ln(1) => 13.0
        SELECT median(value) || ' ' || percentile(value, 25) FROM generate_series(1, 5) => '3.0 2.0'
        geopoly_area('[[0,0],[2,0],[2,2],[0,0]]') => 2.0",
    );
    assert!(connection().prepare("SELECT ?250000").is_ok());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn text_is_matched_and_padded_by_characters() {
    check(
        r"'Ünï 42' REGEXP '^\w{3} \d+$' => 1
        'abc' REGEXP 'B' => 0
        'Ünï' REGEXP '^\w{3,100}$' => 1
        regexpi('^[\w.+-]{1,64}@[\w-]{1,63}\.\w{2,24}$', 'ada@example.org') => 1
        regexpi('Ä', 'bär') => 1
        1234 REGEXP '^12' => 1
        NULL REGEXP 'a' => NULL
        'aa' REGEXP '(a)\1' => the REGEXP pattern is refused: backreferences are not supported
        'a' REGEXP '(' => the REGEXP pattern is refused: unclosed group
        'a' REGEXP repeat('a', 50001) => a REGEXP pattern may have 50000 bytes
        repeat('a', 100000) REGEXP '^(a+)+b' => 0
        lpad('é', 4, 'xy') || rpad('é', 4, 'xy') => 'xyxééxyx'
        lpad('héllo', 2, 'x') || rpad('a', 9, '') || lpad('a', -1, 'x') => 'héa'
        reverse('añb') || repeat('ab', 2) || repeat('c', -1) => 'bñaabab'
        repeat('ab', 9223372036854775807) => string or blob too big
        lpad('a', 9223372036854775807, 'x') => string or blob too big
        repeat('', 9223372036854775807) => ''
        repeat('a', 'b') => argument 2 of the function must be an integer",
    );
    assert!(value(&connection(), r"'a' REGEXP '(\w{999}){999}'").contains("size limit"));
}

/// The hashes of `abc` are the examples of RFC 1321, FIPS 180 and FIPS 202.
#[test]
fn hashes_are_the_standard_ones() {
    check(
        "md5('abc') => '900150983cd24fb0d6963f7d28e17f72'
        sha1('abc') => 'a9993e364706816aba3e25717850c26c9cd0d89d'
        sha224('abc') => '23097d223405d8228642a477bda255b32aadbce4bda0b3f7e36c9da7'
        sha256(x'616263') => 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad'
        substr(sha384('abc'), 1, 16) || ' ' || substr(sha512('abc'), 1, 16) => 'cb00753f45a35e8b ddaf35a193617aba'
        sha3('abc') => X'3A985DA74FE225B2045C172D6BD390BD855F086E3E9D525B46BFE24511431532'
        sha3('abc', 100) => the size of sha3 is 224, 256, 384 or 512
        sha256(12) = sha256('12') AND sha256(NULL) IS NULL => 1
        base64(x'00ff') = 'AP8=' || char(10) => 1
        base64(base64(zeroblob(200))) = zeroblob(200) => 1
        base64('YQ==YQ==') => the text is not Base64",
    );
}

#[test]
fn uuids_have_their_version_and_the_time_of_their_statement() {
    check(
        "uuid() REGEXP '^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$' => 1
        substr(uuid4(), 15, 1) || substr(uuid(4), 15, 1) || substr(uuid7(), 15, 1) || substr(uuid(7), 15, 1) => '4477'
        length(uuidv4()) || substr(uuidv7(), 13, 1) => '327'
        SELECT count(DISTINCT uuid(7)) FROM generate_series(1, 1000) => 1000
        uuid(5) => the version of a uuid is 4 or 7
        uuid_str(uuid_blob('A0EEBC999C0B4EF8BB6D6BB9BD380A11')) => 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'
        uuid_blob('no') => NULL
        SELECT min(r) >= 0 AND max(r) < 1 AND max(r) > min(r) FROM (SELECT rand() AS r FROM generate_series(1, 99)) => 1",
    );
    let unix_millis = || std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let before = unix_millis();
    let stamp = u128::from_str_radix(&value(&connection(), "uuidv7()")[1..13], 16).unwrap();
    assert!((before..=unix_millis()).contains(&stamp));
}

#[test]
fn series_go_both_ways_and_end_with_the_integers() {
    check(
        "SELECT group_concat(value) FROM generate_series(1, 10, 4) => '1,5,9'
        SELECT group_concat(value) FROM generate_series(10, 1, -4) => '10,6,2'
        SELECT group_concat(value) FROM generate_series(1, 10, -4) => NULL
        SELECT group_concat(value) FROM generate_series(1, NULL) => NULL
        SELECT group_concat(value) FROM generate_series('1', 2.5, 0) => '1,2'
        SELECT count(*) FROM generate_series(9223372036854775806, 9223372036854775807) => 2
        SELECT group_concat(value) FROM (SELECT * FROM generate_series WHERE start = 7 AND step = 2 LIMIT 2) => '7,9'
        SELECT sum(b.value) FROM generate_series(1, a.value) AS b, generate_series(1, 3) AS a => 10
        SELECT count(*) FROM generate_series('2020-01-01', '2020-01-05') => generate_series takes integers
        SELECT count(*) FROM generate_series => generate_series needs its first argument",
    );
}

#[test]
fn aggregates_skip_null() {
    let over = |aggregates: &str, rows: &str| {
        value(&connection(), &format!("WITH t (v) AS (VALUES {rows}) SELECT {aggregates} FROM t"))
    };
    let close_together = "(1000000002), (NULL), (1000000004), ('1000000006')";
    assert_eq!(over("var_samp(v) || ' ' || stddev_samp(v)", close_together), "'4.0 2.0'");
    assert_eq!(over("var_pop(v) || ' ' || stddev_pop(v)", "(2), (6)"), "'4.0 2.0'");
    assert_eq!(over("var_samp(v)", "(1), (NULL)"), "NULL");
    assert_eq!(
        over("concat_ws(' ', bit_and(v), bit_or(v), bit_xor(v), any_value(v))", "(NULL), (6), (3)"),
        "'2 7 5 6'"
    );
    assert_eq!(over("coalesce(bit_or(v), any_value(v), var_pop(v))", "(NULL)"), "NULL");
    check("bitxor(6, 3) || ' ' || round(cot(pi() / 4), 9) => '5 1.0'");
}

/// The tests of the Django backend compare these with Django's own on random input.
#[test]
fn dates_are_computed_as_django_does() {
    check(
        "django_date_extract('week', '2021-01-03') || ' ' || django_date_extract('iso_year', '2021-01-03') => '53 2020'
        django_datetime_extract('hour', '2024-03-31 01:30:00', 'Europe/Berlin', 'UTC') => 3
        django_datetime_extract('hour', '2024-03-31 01:30:00', 'UTC-05:00', 'UTC') => 20
        django_datetime_extract('hour', '2024-03-31 01:30:00', 'Etc/GMT+5', 'UTC') => 20
        django_datetime_extract('hour', '2024-03-31 01:30:00', 'Mars', 'UTC') => there is no time zone Mars
        django_datetime_trunc('quarter', '2024-06-30 23:30:00.5', 'Asia/Tokyo', 'UTC') => '2024-07-01 00:00:00'
        django_date_trunc('week', '2024-03-03', NULL, NULL) => '2024-02-26'
        django_time_trunc('minute', '12:34:56.7', NULL, NULL) => '12:34:00'
        django_datetime_cast_time('2024-01-01 01:02:03.04', NULL, NULL) => '01:02:03.040000'
        django_datetime_cast_date('2024-02-30 00:00:00', NULL, NULL) => NULL
        django_time_diff('00:00:01', '00:00:02.5') => -1500000
        django_timestamp_diff('2024-03-01', '2024-02-28') => 172800000000
        django_format_dtdelta('+', '2024-02-28 23:00:00', 3600000001) => '2024-02-29 00:00:00.000001'
        django_format_dtdelta('-', '2024-03-01', 86400000000) => '2024-02-29'
        django_format_dtdelta('-', 0, 1) => '-1 day, 23:59:59.999999'
        django_format_dtdelta('+', '9999-12-31', 9223372036854775807) => the date or duration is out of range
        django_format_dtdelta('*', 3, 2) || ' ' || django_format_dtdelta('/', 3, 2) => '6 1.5'",
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_argument_makes_a_function_panic() {
    const ARGUMENTS: [&str; 19] = [
        "NULL",
        "0",
        "-9223372036854775808",
        "9223372036854775807",
        "9e999",
        "''",
        "x'ff'",
        "'é'",
        "'+'",
        "'-'",
        "'week'",
        "'quarter'",
        "'UTC+23:59'",
        "'Asia/Tokyo'",
        "'0000-01-01'",
        "'9999-12-31 23:59:59.9999999'",
        "'1:2:3.-5'",
        "'1:2:3.é'",
        "'2024-1-1 1:1:1+'",
    ];
    let connection = connection();
    let sql = "SELECT name, narg FROM pragma_function_list WHERE NOT builtin AND narg > 0";
    let mut list = connection.prepare(sql).unwrap();
    let functions =
        list.query_map([], |row| Ok((row.get::<_, String>(0)?, row.get::<_, u32>(1)?))).unwrap();
    let mut random = syncline_test_kit::random::Random::new(1);
    for (name, count) in functions.map(Result::unwrap) {
        for _ in 0..ARGUMENTS.len().pow(count).min(1500) * 2 {
            let arguments: Vec<&str> = (0..count).map(|_| random.pick(&ARGUMENTS)).collect();
            let call = format!("{name}({})", arguments.join(", "));
            assert!(!value(&connection, &call).contains("panic"), "{call}");
        }
    }
}
