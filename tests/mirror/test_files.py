"""Files that cannot be mirrored, or not without a decision. None of them may empty the copies."""

from random import Random

from confined import mirror_without_lease
from library import OLD
from node import Refused, wait_until
from scene import NOTES, assert_raises, notes, on_every_version, on_versions, overwrite
from state import assert_same, state_of_file

# To a reader without the key, an encrypted database is whole pages of noise.
ENCRYPTED = Random(0).randbytes(8 * 4096)


class Mirrored:
    """A file of 500 rows with its mirror and a follower, and an older file of 10 rows."""

    def __init__(self, scene, linger="50ms"):
        self.scene = scene
        self.older = scene.folder / "older.db"
        scene.create_notes(10, self.older).close()
        self.older_bytes = self.older.read_bytes()
        self.app = scene.create_notes(500)
        self.page_size = self.app.value("PRAGMA page_size")
        self.state = self.app.state()
        self.mirror = scene.mirror(linger=linger)
        self.follower = scene.follower(self.mirror)

    def close_file(self):
        """Returns its bytes."""
        self.app.close()
        self.scene.wait_for_close(self.mirror)
        return self.scene.source.read_bytes()

    def replace_file(self, content):
        staged = self.scene.folder / "staged.db"
        staged.write_bytes(content)
        staged.replace(self.scene.source)

    def assert_stops(self, state, code=""):
        self.scene.wait_for_state(self.mirror, state, code)
        self.scene.assert_copies(self.state, self.mirror, self.follower)
        for node in (self.mirror, self.follower):
            assert node.query("SELECT count(*) FROM notes") == [(500,)]

    def assert_goes_on(self):
        self.scene.wait_for_state(self.mirror, "ok")
        app = self.scene.connect()
        app.script("CREATE TABLE later (a)")
        self.scene.assert_mirrored(app, self.mirror, self.follower)

    def assert_needs_decision(self):
        self.assert_stops("restored")
        assert "resolve" in self.scene.command("status", self.mirror.admin_url, exits=4)
        self.scene.command("resolve", self.mirror.admin_url, "--keep", "source")
        self.assert_goes_on()

    def assert_older_file_wins(self):
        assert self.scene.source.read_bytes() == self.older_bytes, "the old WAL was written into the new file"
        self.assert_needs_decision()
        assert self.follower.query("SELECT count(*) FROM notes") == [(10,)]


def assert_refused_untouched(scene, code):
    content = scene.source.read_bytes()
    mirror = scene.unstarted_mirror()
    scene.assert_start_refused(mirror, code)
    assert scene.source.read_bytes() == content
    assert not scene.wal.exists()
    return mirror.log()


@on_every_version
def test_a_first_start_refuses_a_rollback_journal(scene):
    scene.connect().script(NOTES)
    assert "journal_mode" in assert_refused_untouched(scene, "SOURCE_NOT_WAL")


def test_a_first_start_refuses_an_encrypted_file(scene):
    scene.source.write_bytes(ENCRYPTED)
    assert "encrypted" in assert_refused_untouched(scene, "SOURCE_NOT_SQLITE")


def test_a_first_start_refuses_a_text_file(scene):
    scene.source.write_text("id,body\n1,first\n")
    assert_refused_untouched(scene, "SOURCE_NOT_SQLITE")


@on_every_version
def test_a_first_start_waits_for_the_file(scene):
    mirror = scene.unstarted_mirror().start()
    wait_until("the file is reported missing", lambda: "SOURCE_MISSING" in mirror.status()["note"])
    assert not scene.source.exists()
    assert mirror.status()["state"] == "loading"
    assert_raises(Refused, "NOT_READY", mirror.execute, "SELECT 1")
    app = scene.create_notes()
    scene.wait_for_state(mirror, "ok")
    scene.assert_mirrored(app, mirror)


@on_every_version
def test_the_application_leaves_wal_mode_and_returns(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    app = scene.connect()
    with mirrored.mirror.stalled():
        assert app.value("PRAGMA journal_mode = DELETE") == "delete"
    mirrored.assert_stops("stale", "SOURCE_NOT_WAL")
    app.script("PRAGMA page_size = 8192; VACUUM; PRAGMA journal_mode = WAL")
    mirrored.assert_goes_on()


@on_every_version
def test_an_exclusive_lock_is_waited_for(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    app = scene.connect()
    with mirrored.mirror.stalled():
        app.script("PRAGMA locking_mode = EXCLUSIVE; INSERT INTO notes VALUES (NULL, 'locked')")
    mirrored.assert_stops("stale", "SOURCE_LOCKED")
    app.insert("notes", notes(1))
    app.close()
    mirrored.assert_goes_on()


def test_a_file_that_becomes_encrypted(scene):
    mirrored = Mirrored(scene)
    content = mirrored.close_file()
    mirrored.replace_file(ENCRYPTED)
    mirrored.assert_stops("stale", "SOURCE_NOT_SQLITE")
    assert_raises(Refused, "", mirrored.mirror.force_round)
    mirrored.mirror.stop()
    mirrored.mirror.start()
    mirrored.assert_stops("stale", "SOURCE_NOT_SQLITE")
    mirrored.replace_file(content)
    mirrored.assert_goes_on()


@on_every_version
def test_a_file_that_is_deleted_and_created_anew(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    scene.source.unlink()
    mirrored.assert_stops("stale", "SOURCE_MISSING")
    scene.create_notes(0)
    mirrored.assert_needs_decision()


def test_a_file_that_is_cut_to_nothing(scene):
    mirrored = Mirrored(scene)
    content = mirrored.close_file()
    scene.source.write_bytes(b"")
    mirrored.assert_stops("stale", "SOURCE_MISSING")
    mirrored.replace_file(content)
    mirrored.assert_goes_on()


def test_a_table_dropped_while_the_mirror_is_down(scene):
    mirrored = Mirrored(scene)
    mirrored.mirror.kill()
    mirrored.app.script("DROP TABLE notes")
    mirrored.mirror.start()
    mirrored.assert_needs_decision()


def test_new_rows_and_a_restart_are_no_decision(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    mirrored.older.replace(scene.source)
    mirrored.assert_stops("restored")
    scene.connect().insert("notes", notes(600))
    mirrored.mirror.stop()
    mirrored.mirror.start()
    mirrored.assert_stops("restored", "another file")
    mirrored.assert_needs_decision()
    # The decision holds.
    mirrored.mirror.stop()
    app = scene.connect()
    app.insert("notes", notes(1))
    scene.assert_mirrored(app, scene.start_mirror(mirrored.mirror))


def test_a_file_that_is_repaired_in_place_needs_no_decision(scene):
    mirrored = Mirrored(scene)
    content = mirrored.close_file()
    mirrored.older.replace(scene.source)
    mirrored.assert_stops("restored")
    scene.wait_for_close(mirrored.mirror)
    with mirrored.mirror.stalled():
        scene.source.write_bytes(content)
    mirrored.assert_goes_on()


def replace_keys_while_down(scene, key_type, body_bytes):
    app = scene.create(f"CREATE TABLE named (id {key_type} PRIMARY KEY, body)")
    app.insert("named", [(number, "") for number in range(100)])
    mirror = scene.unstarted_mirror()
    mirror.limits["commit"] = "1MiB"
    scene.start_mirror(mirror).stop()
    app.query("UPDATE named SET body = randomblob(?)", body_bytes)
    scene.assert_mirrored(app, scene.start_mirror(mirror))
    mirror.stop()
    app.query("UPDATE named SET id = id + 1000, body = randomblob(?)", body_bytes)
    scene.assert_mirrored(app, scene.start_mirror(mirror))
    mirror.stop()
    # Earlier releases kept no record of the file.
    (mirror.folder / "data/main.source").unlink()
    app.query("UPDATE named SET id = id + 1000, body = randomblob(?)", body_bytes)
    scene.wait_for_state(mirror.start(), "restored", "lacks 100 of")


def test_other_keys_under_the_same_rowids_are_a_loss_only_in_an_unknown_file(scene):
    replace_keys_while_down(scene, "TEXT", 10)


def test_other_keys_in_a_fill_are_a_loss_only_in_an_unknown_file(scene):
    replace_keys_while_down(scene, "INTEGER", 20_000)


def test_a_purge_that_commits_after_the_mirror_has_reopened_the_file(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    app = scene.connect()
    # It writes frames long before it commits.
    app.script("PRAGMA cache_size = 10; BEGIN; DELETE FROM notes; INSERT INTO notes VALUES (1, zeroblob(1000000))")
    wait_until("the mirror has reopened the file", lambda: mirrored.mirror.status()["mirror"]["is_open"])
    mirrored.mirror.force_round()
    app.script("COMMIT")
    mirrored.assert_goes_on()


def test_deletes_that_the_mirror_watches_need_no_decision(scene):
    mirrored = Mirrored(scene)
    mirrored.app.script("DELETE FROM notes")
    mirrored.assert_goes_on()


@on_every_version
def test_a_file_replaced_while_the_mirror_is_down(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    mirrored.mirror.stop()
    mirrored.older.replace(scene.source)
    mirrored.mirror.start()
    mirrored.assert_stops("restored")
    # A restart is no decision.
    mirrored.mirror.kill()
    mirrored.mirror.start()
    mirrored.assert_needs_decision()


@on_every_version
def test_a_file_replaced_while_it_is_closed(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    mirrored.older.replace(scene.source)
    mirrored.assert_needs_decision()


def test_a_file_overwritten_in_place(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    scene.source.write_bytes(mirrored.older_bytes)
    mirrored.assert_needs_decision()


@on_every_version
def test_a_file_replaced_while_the_mirror_lingers(scene):
    mirrored = Mirrored(scene, linger="1h")
    mirrored.app.close()
    mirrored.older.replace(scene.source)
    mirrored.assert_stops("restored")
    scene.wait_for_close(mirrored.mirror)
    mirrored.assert_older_file_wins()


@on_every_version
def test_a_file_replaced_while_the_application_has_it_open(scene):
    mirrored = Mirrored(scene)
    mirrored.older.replace(scene.source)
    mirrored.assert_stops("stale", "SOURCE_REPLACED")
    mirrored.app.kill()
    scene.shm.unlink()
    scene.wal.unlink()
    mirrored.assert_older_file_wins()


def test_export_gives_back_the_state_before_a_replacement(scene):
    mirrored = Mirrored(scene)
    mirrored.close_file()
    mirrored.older.replace(scene.source)
    mirrored.assert_stops("restored")
    exported = scene.folder / "exported.db"
    scene.command("export", mirrored.mirror.url, "--to", exported)
    assert_same(state_of_file(exported), mirrored.state, "the export")
    scene.wait_for_close(mirrored.mirror)
    exported.replace(scene.source)
    mirrored.assert_goes_on()


@on_every_version
def test_a_damaged_file(scene):
    mirrored = Mirrored(scene)
    content = mirrored.close_file()
    size = mirrored.page_size

    def with_bytes(offset, data):
        return content[:offset] + data + content[offset + len(data) :]

    damaged_files = [
        with_bytes(5 * size, bytes(size)),  # A leaf is zeroed.
        with_bytes(5 * size + 8, b"\xff\xff"),  # A cell lies outside its page.
        with_bytes(size + 8, (2).to_bytes(4, "big")),  # The root is its own child.
        with_bytes(content.index(b"CREATE TABLE"), b"CREATE FABLE"),
        content[:-size],
    ]
    for damaged in damaged_files:
        mirrored.replace_file(damaged)
        mirrored.assert_stops("source-damaged")
        scene.wait_for_close(mirrored.mirror)
        assert scene.source.read_bytes() == damaged
        mirrored.replace_file(content)
        scene.wait_for_state(mirrored.mirror, "ok")
        scene.wait_for_close(mirrored.mirror)
    mirrored.assert_goes_on()


def test_without_a_lease_a_failed_first_read_leaves_an_empty_wal(scene):
    app = scene.create_notes()
    mirror = mirror_without_lease(scene)
    mirror.stop()
    assert app.checkpoint("TRUNCATE")
    app.read_files(scene.source, scene.shm)
    overwrite(scene.source, scene.source.read_bytes().index(b"CREATE TABLE"), b"CREATE FABLE")
    scene.wait_for_state(mirror.start(), "source-damaged")
    assert scene.wal.exists(), "the mirror removed the WAL"


@on_versions(OLD)
def test_a_rowid_that_sqlite_has_stored_twice_is_damage(scene):
    """This version's own integrity_check misses it. A copy could keep only one of the two rows."""
    mirrored = Mirrored(scene)
    mirrored.app.script("INSERT INTO notes VALUES (NULL, 'generated'), (501, 'given')")
    assert mirrored.app.value("SELECT count(*) FROM notes WHERE +id = 501") == 2
    mirrored.assert_stops("source-damaged", 'table "notes"')


def change_a_byte(scene):
    """Returns a query that finds the changed row. No frame of the WAL tells of it."""
    overwrite(scene.source, scene.source.read_bytes().index(b"note 00077"), b"v")
    return "SELECT id FROM notes WHERE body LIKE 'vote%'"


def test_verify_finds_and_mends_a_changed_byte(scene):
    app = scene.create_notes()
    assert app.checkpoint("TRUNCATE")
    mirror = scene.mirror()
    scene.command("verify", mirror.admin_url)
    changed = change_a_byte(scene)
    assert "notes" in scene.command("verify", mirror.admin_url, exits=1)
    wait_until("the row is mended", lambda: mirror.query(changed))
    scene.command("verify", mirror.admin_url)


def test_the_timed_recount_finds_and_mends_a_changed_byte(scene):
    app = scene.create_notes()
    assert app.checkpoint("TRUNCATE")
    mirror = scene.mirror({"heal": {"check_every": "1s", "full_every": "1s"}})
    changed = change_a_byte(scene)
    wait_until("the row is mended", lambda: mirror.query(changed))
    assert mirror.status()["mismatches"] > 0
