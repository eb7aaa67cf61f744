"""The variables that a session of MySQL or MariaDB inherits must change no result, and ours must not outlast it."""

import select
import socket
import time
from concurrent.futures import ThreadPoolExecutor

from harness import MYSQLS, assert_equal, each
from node import PATIENCE

COMMON = [
    "NAMES latin1",
    "sql_mode = 'ANSI,PAD_CHAR_TO_FULL_LENGTH,NO_BACKSLASH_ESCAPES'",
    "time_zone = '+05:00'",
    "timestamp = 1",
    "sql_quote_show_create = OFF",
    "sql_select_limit = 0",
    "max_join_size = 1",
    "sql_safe_updates = ON",
    "sql_auto_is_null = ON",
    "group_concat_max_len = 4",
    "max_sort_length = 64",
    "sort_buffer_size = 32768",
    "autocommit = OFF",
    "completion_type = 'RELEASE'",
    "foreign_key_checks = OFF",
    "unique_checks = OFF",
    "explicit_defaults_for_timestamp = OFF",
    "wait_timeout = 1",
]
INHERITED = {
    "mysql": [*COMMON, "max_execution_time = 500"],
    "mariadb": [
        *COMMON,
        "max_statement_time = 0.5",
        "idle_transaction_timeout = 1",
        "idle_readonly_transaction_timeout = 1",
        "idle_write_transaction_timeout = 1",
        "max_session_mem_used = 1000000",
        "tmp_disk_table_size = 1024",
        "tmp_table_size = 1024",
        "check_constraint_checks = OFF",
        "system_versioning_asof = '2001-01-01'",
        "skip_replication = ON",
    ],
}
TABLES = (
    "CREATE TABLE parents (id varchar(200) PRIMARY KEY, name char(9), at timestamp NOT NULL, body json)",
    """CREATE TABLE children (id int PRIMARY KEY, parent varchar(200), n int,
        FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE CASCADE)""",
    "CREATE TABLE keyless (n int, note longtext)",
    "INSERT INTO parents VALUES ('a', 'é字', '2024-01-01', '[1]'), ('B', '', '2024-01-02', NULL)",
    "INSERT INTO children VALUES (1, 'a', 1), (2, 'B', 2)",
    "INSERT INTO keyless VALUES (1, repeat('x', 2000000)), (2, ''), (2, '')",
)
CHANGES = ("UPDATE parents SET name = 'new'", "DELETE FROM parents WHERE id = 'a'", "DELETE FROM keyless WHERE n = 2")


def limited_server(scene, engine):
    """The user `app` inherits the variables, an open transaction and another database. Root is exempt."""
    server = scene.server(engine)
    server.sql(
        "CREATE DATABASE elsewhere",
        "CREATE USER app",
        "GRANT ALL ON `db%`.* TO app",
        "GRANT ALL ON elsewhere.* TO app",
        "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO app",
        f'SET GLOBAL init_connect = "USE elsewhere; SET {", ".join(INHERITED[engine])}; START TRANSACTION"',
    )
    return server


def poll(scene, server, route):
    """Creates B, and brings it through changes, a slow statement and a row that it must refuse."""
    a, b = scene.database(server, *TABLES), scene.database(server)
    if server.is_maria:
        a.sql("ALTER TABLE keyless ADD SYSTEM VERSIONING")
    url_a, url_b = route(a.url_as("app")), route(b.url_as("app"))
    scene.run("sync", url_a, url_b, "--create")
    assert_equal(a, b)
    assert "ON UPDATE" not in b.sql("SHOW CREATE TABLE parents")[0][1]

    a.sql(*CHANGES)
    scene.run("diff", url_a, url_b, "--settle", "0s", code=1)
    scene.run("sync", url_a, url_b, "--yes")
    assert_equal(a, b)

    b.sql("ALTER TABLE children ADD CHECK (n > 0)")
    a.sql("SET foreign_key_checks = OFF", "INSERT INTO children VALUES (3, 'nobody', 1), (4, 'B', -1), (5, 'B', 1)")
    scene.run("sync", url_a, url_b, code=1)
    assert b.sql("SELECT id FROM children ORDER BY id") == [(2,), (5,)]


def read_slowly(scene, server):
    a = scene.database(server, *TABLES)
    b = scene.database(server, "CREATE TABLE children (id int PRIMARY KEY, parent varchar(200), n int)")
    slow = "children: IF(id = 2, sleep(0.6), 0) = 0 AND year(now()) > 1970"
    result = scene.run("sync", a.url_as("app"), b.url_as("app"), "--tables", "children", "--where", slow)
    assert_equal(a, b, ["children"])
    assert "interrupted" not in result.stderr, result.stderr


def follow(scene, server):
    a, b = scene.database(server, *TABLES), scene.database(server)
    sync = scene.step(a.url_as("app"), b.url_as("app"), "--create", "--yes", copy=b).settle()
    a.sql(*["SET skip_replication = ON"] * server.is_maria, *CHANGES)
    sessions = "SELECT id FROM information_schema.processlist WHERE user = 'app'"
    before = set(server.sql(sessions))
    # The pause outlasts the limits on idle sessions and transactions.
    sync.round(after_snapshot=lambda: time.sleep(1.5))
    sync.settle()
    assert_equal(a, b)
    assert before & set(server.sql(sessions)) and "lost" not in sync.output(), sync.output()


@each(*MYSQLS)
def test_inherited_variables_change_nothing(scene, engine):
    server = limited_server(scene, engine)
    poll(scene, server, lambda url: url)
    poll(scene, server, lambda url: scene.gateway(url).url)
    read_slowly(scene, server)
    follow(scene, server)


LARGE = {
    "json": "json_object('text', repeat('x', 3000000))",
    "geometry": "st_geomfromtext(concat('LINESTRING(', repeat('1 1,', 200000), '2 2)'))",
}


def assert_same_large_values(a, b):
    query = "SELECT id, version, crc32(concat(body)) FROM t ORDER BY id"
    assert a.sql(query) == b.sql(query), "t differs"


@each(("mariadb", "json"), ("mysql", "json"), ("mysql", "geometry"))
def test_a_value_larger_than_the_sort_buffer(scene, engine, kind):
    """No index has the order of these keys or versions. MySQL also carries a column that only the filter reads."""
    table = f"CREATE TABLE t (id varchar(9) PRIMARY KEY, version int, body {kind})"
    rows = f"INSERT INTO t VALUES ('a', 1, NULL), ('B', 2, {LARGE[kind]}), ('c', 3, NULL), ('D', 4, NULL)"
    a, polled, followed = scene.database(engine, table, rows), scene.database(engine, table), scene.database(engine)
    flags = ["--version-column", "t=version", "--where", "t: coalesce(length(body), 0) >= 0"]
    scene.run("sync", a, polled, *flags)
    a.sql(f"UPDATE t SET version = 5, body = {LARGE[kind]} WHERE id = 'c'")
    scene.run("sync", a, polled, *flags)
    assert_same_large_values(a, polled)
    scene.run("diff", a, polled)
    scene.step(a, followed, "--create", slice_rows=2, check=False).settle()
    assert_same_large_values(a, followed)


def test_keys_that_differ_only_at_their_end(scene):
    """MariaDB compares only `max_sort_length` bytes, so a slice could end beyond a key that it has not read."""
    table = "CREATE TABLE t (n int, id text NOT NULL UNIQUE)"
    rows = ", ".join(f"({n}, concat(repeat('€', 13000), '{end}'))" for n, end in enumerate("aBcDeF"))
    a, b = scene.database("mariadb", table, f"INSERT INTO t VALUES {rows}"), scene.database("sqlite")
    scene.follow(a, b, "--create", environment={"SYNCLINE_SLICE_ROWS": "1"}).wait_for('"following"')
    assert_equal(a, b)


def read_packet(stream):
    header = stream.recv(4, socket.MSG_WAITALL)
    return header + stream.recv(int.from_bytes(header[:3], "little"), socket.MSG_WAITALL)


def pool_one_session(listener, server):
    """Forwards a client's packets, except the last one. Returns the session's answer to the next client's query."""
    quit_packet = b"\x01\0\0\0\x01"
    client, _ = listener.accept()
    with client, socket.create_connection(("127.0.0.1", server.port)) as upstream:
        while True:
            if upstream in select.select([client, upstream], [], [], PATIENCE)[0]:
                client.sendall(upstream.recv(1 << 16))
            elif (packet := read_packet(client)) in (quit_packet, b""):
                break
            else:
                upstream.sendall(packet)
        same = " AND ".join(f"@@{name} = @@global.{name}" for name in ("sql_mode", "wait_timeout", "max_sort_length"))
        query = f"\x03SELECT IF({same}, 'clean', 'changed')".encode()
        upstream.sendall(len(query).to_bytes(4, "little") + query)
        while (packet := read_packet(upstream))[5:] not in (b"clean", b"changed"):
            assert packet and packet[4] != 0xFF, packet
        return packet[5:]


@each(*MYSQLS)
def test_a_pooled_session_keeps_none_of_our_variables(scene, engine):
    table = "CREATE TABLE t (id int PRIMARY KEY)"
    a, b = scene.database(engine, table), scene.database("sqlite", table)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(PATIENCE)
        answer = pool.submit(pool_one_session, listener, a.server)
        scene.run("diff", a.url.replace(f":{a.server.port}/", f":{listener.getsockname()[1]}/"), b)
        assert answer.result() == b"clean"
