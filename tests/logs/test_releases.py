"""`sync --log` continues from the state that a released version has saved.

`tests/fixtures/vVERSION/log-ENGINE/` has B's file, and MariaDB's binary log. No fixture can hold a slot of PostgreSQL,
so `./test upgrade` covers resuming from one. `tests/README.md` says how to write a fixture.

`constraints-ENGINE/` has the entries of B's state that an interrupted first load has left for its missing constraints.
"""

import json
import os
import shutil
import socket
from pathlib import Path

from databases import ServerDatabase, SqliteDatabase
from harness import SERVERS, each, wait_equal, wait_until
from node import lock_port
from scene import Scene
from servers import USER, new_server
from test_command import of_type, wait_status
from test_loads import SCHEMA, constraints, load_bare

FIXTURES = Path(__file__).resolve().parents[1] / "fixtures"
PREVIOUS = os.environ.get("SYNCLINE_PREVIOUS")

# The state is stored under the addresses of A and B, so a fixture always runs on the same ports.
PORTS = {"postgres": (31_080, 31_081), "mariadb": (31_082, 31_083)}

TABLE = "CREATE TABLE t (id integer PRIMARY KEY, n integer)"
TABLE_OF_B = "CREATE TABLE t (id integer PRIMARY KEY, n integer CHECK (n > 0))"
LOADED = "INSERT INTO t VALUES (1, 1), (2, 2)"
FOLLOWED = "INSERT INTO t VALUES (3, 3), (4, -4)"
MISSED = "UPDATE t SET n = 10 WHERE id = 1; DELETE FROM t WHERE id = 2"


def flags(a):
    """No walk is due, however old the state is."""
    return ["--walk", "10000d", *(["--slot", "released"] if a.engine == "postgres" else [])]


def run_previous(scene, a, b, url):
    """Leaves B with a held row, and without A's last changes."""
    a.sql(LOADED)
    sync = scene.launch([PREVIOUS or scene.program, "sync", a, url, "--log", "--json", *flags(a)])
    wait_status(sync, state="following")
    a.sql(FOLLOWED)
    wait_status(sync, state="following", held=1)
    assert sync.stop() == 0
    a.sql(MISSED)
    assert b.rows("t") == [(1, 1), (2, 2), (3, 3)]


def go_on(scene, a, b, url):
    """Returns the causes of the comparisons that the current version has needed."""
    sync = scene.follow(a, url, *flags(a))
    wait_status(sync, state="following", held=1)
    wait_until("the missed changes arrive", lambda: b.rows("t") == [(1, 10), (3, 3)])
    a.sql("UPDATE t SET n = 4 WHERE id = 4")
    wait_equal(a, b)
    wait_status(sync, state="following", held=0, repaired=0)
    assert sync.stop() == 0
    return {line["cause"] for line in of_type(sync, "comparing")}


@each(*SERVERS)
def test_a_rolling_upgrade_needs_no_comparison(scene, engine):
    """Without SYNCLINE_PREVIOUS, this is a restart."""
    a, b = scene.database(engine, TABLE), scene.database("sqlite", TABLE_OF_B)
    run_previous(scene, a, b, b)
    assert not go_on(scene, a, b, b)


ADDRESSES = "CREATE TABLE t (id inet PRIMARY KEY, other inet, v int)"


def previous(scene, *arguments):
    assert scene.launch([PREVIOUS or scene.program, *arguments]).wait() == 0, f"{arguments} failed"


def serve(scene, program, database):
    port = scene.port()
    scene.launch([program, "gateway", database, "--listen", f"127.0.0.1:{port}"])
    wait_until("the gateway listens", lambda: socket.create_connection(("127.0.0.1", port))).close()
    return f"http://127.0.0.1:{port}"


@each("gateway", "client")
def test_a_rolling_upgrade_keeps_the_form_of_inet_until_both_ends_are_new(scene, older):
    """Up to 0.5.0, an address was read with /32. Two forms in one comparison would never be equal."""
    a = scene.database("postgres", ADDRESSES, "INSERT INTO t VALUES ('192.0.2.1', '::1', 1)")
    server, file, reference = scene.database("postgres", ADDRESSES), scene.database("sqlite"), scene.database("sqlite")
    previous(scene, "sync", a, reference, "--create")
    old = PREVIOUS or scene.program
    client, gateway = (scene.program, old) if older == "gateway" else (old, scene.program)
    for addresses in ((a, serve(scene, gateway, server)), (serve(scene, gateway, a), file)):
        for command in (["sync", "--create"], ["diff"]):
            assert scene.launch([client, *command, *addresses]).wait() == 0, f"{command} failed"
    assert server.rows("t") == a.rows("t")
    assert file.rows("t") == reference.rows("t")

    scene.run("sync", scene.gateway(a).url, file)
    assert file.rows("t") == [("192.0.2.1", "::1", 1)]


@each("gateway", "client")
def test_a_rolling_upgrade_copies_a_double_with_a_scale(scene, older):
    """Up to 0.5.0, MySQL's -0.100 was read as -0.09999999999999998. A row in two forms would be held."""
    table = "CREATE TABLE t (id double(9,3) PRIMARY KEY, v double(9,3))"
    a, b = scene.database("mariadb", table, "INSERT INTO t VALUES (-0.1, 1.235)"), scene.database("mariadb", table)
    old = PREVIOUS or scene.program
    client, gateway = (scene.program, old) if older == "gateway" else (old, scene.program)
    url = serve(scene, gateway, b)
    for command in ("sync", "diff"):
        assert scene.launch([client, command, a, url]).wait() == 0, f"{command} failed"
    assert b.rows("t") == a.rows("t")


@each("sqlite", "mariadb")
def test_an_older_gateway_keeps_the_uuids_of_django_as_they_are(scene, engine):
    key = "0b7e2c1a5d3f4e8a9c217f6a5b4c3d2e"
    a = scene.database(
        "mariadb",
        "CREATE TABLE django_migrations (id int PRIMARY KEY)",
        "CREATE TABLE t (id char(32) PRIMARY KEY)",
        f"INSERT INTO t VALUES ('{key}')",
    )
    b = scene.database(engine)
    scene.run("sync", a, serve(scene, PREVIOUS or scene.program, b), "--create")
    assert b.rows("t") == [(key,)]


def test_a_rolling_upgrade_corrects_addresses_below_the_mark(scene):
    a = scene.database("postgres", ADDRESSES.replace("id inet", "id int"))
    a.sql("INSERT INTO t SELECT i, '192.0.2.1', i FROM generate_series(1, 3000) i")
    b = scene.database("sqlite")
    flags = ("--create", "--version-column", "t=v")
    previous(scene, "sync", a, b, *flags)
    scene.run("sync", a, b, *flags)
    assert b.sql("SELECT other, count(*) FROM t GROUP BY 1") == [("192.0.2.1", 3000)]


def fixed_source(scene, engine):
    server = scene.own(new_server(engine, []))
    server.port = server.id = PORTS[engine][0]
    scene.own(wait_until("the port is free", lambda: lock_port(server.port)))
    server.create()
    server.create_database("shop")
    a = ServerDatabase(server, "shop")
    a.sql(TABLE)
    return a


def fixed_gateway(scene, program, engine):
    """A gateway gives B's file an address that does not depend on its folder."""
    port = PORTS[engine][1]
    scene.own(wait_until("the port is free", lambda: lock_port(port)))
    gateway = scene.launch([program, "gateway", "b.db", "--listen", f"127.0.0.1:{port}"])
    wait_until("the gateway listens", lambda: socket.create_connection(("127.0.0.1", port))).close()
    return gateway, f"http://127.0.0.1:{port}"


def state(b):
    return dict(b.sql("SELECT * FROM _syncline_sync"))


def write_fixture(scene, engine, fixture):
    a, b = fixed_source(scene, engine), SqliteDatabase(scene.folder / "b.db")
    b.sql(TABLE_OF_B)
    gateway, url = fixed_gateway(scene, PREVIOUS, engine)
    run_previous(scene, a, b, url)
    gateway.stop()
    a.server.stop()
    fixture.mkdir(parents=True)
    shutil.copyfile(b.path, fixture / "b.db")
    for log in a.server.data.glob("log.0*"):
        shutil.copyfile(log, fixture / log.name)
    (fixture / "expected.json").write_text(json.dumps(state(b), indent=2, sort_keys=True) + "\n")


def replace_binary_log(server, fixture):
    server.stop()
    for file in server.data.glob("log.*"):
        file.unlink()
    logs = sorted(fixture.glob("log.0*"))
    for log in logs:
        shutil.copyfile(log, server.data / log.name)
    (server.data / "log.index").write_text("".join(f"./{log.name}\n" for log in logs))
    if USER:
        for file in server.data.glob("log.*"):
            shutil.chown(file, USER)
    server.start()


def cases(kind):
    found = {(path.parent.name, path.name.removeprefix(f"{kind}-")) for path in FIXTURES.glob(f"v*/{kind}-*")}
    if version := os.environ.get("SYNCLINE_WRITE_FIXTURE"):
        found |= {(f"v{version}", engine) for engine in PORTS}
    return sorted(found)


@each(*cases("log"))
def test_the_saved_state_opens_and_goes_on(scene, version, engine):
    fixture = FIXTURES / version / f"log-{engine}"
    if not fixture.exists():
        with Scene(scene.program, scene.shared) as earlier:
            write_fixture(earlier, engine, fixture)

    a, b = fixed_source(scene, engine), SqliteDatabase(scene.folder / "b.db")
    a.sql(LOADED, FOLLOWED, MISSED)
    shutil.copyfile(fixture / "b.db", b.path)
    _, url = fixed_gateway(scene, scene.program, engine)
    if engine == "mariadb":
        replace_binary_log(a.server, fixture)
        assert not go_on(scene, a, b, url)
    else:
        # An upgrade stays on its machine, and the fixture records another one.
        b.sql("DELETE FROM _syncline_sync WHERE name LIKE 'source/%'")
        # The sync takes an existing slot only if its state records the name.
        a.sql("SELECT pg_create_logical_replication_slot('released', 'test_decoding')")
        # A state that was not understood would give `first_load` or `target_changed`.
        assert go_on(scene, a, b, url) in ({"log_lost"}, {"other_history"})

    recorded = json.loads((fixture / "expected.json").read_text())
    tables = {name for name in recorded if name.endswith("/table/t")}
    assert tables and tables == {name for name in state(b) if name.endswith("/table/t")}, "a second state was begun"


def write_pending_constraints(scene, engine, fixture):
    a, b = scene.database(engine, *SCHEMA), scene.database(engine)
    sync = load_bare(scene, a, b)
    sync.round()
    sync.kill()
    assert not constraints(b)
    entries = {name: value for name, value in state(b).items() if name.startswith("constraint/")}
    fixture.mkdir(parents=True)
    (fixture / "entries.json").write_text(json.dumps(entries, indent=2, sort_keys=True) + "\n")


@each(*cases("constraints"))
def test_the_pending_constraints_of_a_load_are_added(scene, version, engine):
    fixture = FIXTURES / version / f"constraints-{engine}"
    if not fixture.exists():
        with Scene(PREVIOUS, scene.shared) as earlier:
            write_pending_constraints(earlier, engine, fixture)

    bare = ("CREATE TABLE owners (id int PRIMARY KEY, code int)", "CREATE TABLE pets (id int PRIMARY KEY, owner int)")
    a, b = scene.database(engine, *SCHEMA), scene.database(engine, *bare)
    scene.run("sync", a, b)
    assert not constraints(b), "a sync adds them without the entries"
    for name, value in json.loads((fixture / "entries.json").read_text()).items():
        b.sql(f"INSERT INTO _syncline_sync VALUES ('{name}', '{value}')")

    assert "one_code" in scene.run("diff", a, b, code=1).stdout
    scene.run("sync", a, b)
    assert constraints(b) == {"one_code", "owned"}
    scene.run("diff", a, b)
