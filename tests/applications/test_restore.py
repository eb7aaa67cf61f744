"""Programs that keep their own SQLite file lose that file, and get it back from a backup.

Each program is driven by shell scripts, and keeps its database in the folder `data`.
"""

import difflib
import os
import shutil
import sys
from itertools import islice
from pathlib import Path

from workspace import PROGRAMS, Skip

FILE = "data/app.db"
DUMP = f'python "$PROGRAMS/dump.py" {FILE}'
RUN = [os.environ["SYNCLINE"], "run", "--mirror", FILE, "--backup", "backup", "--"]
PYTHON_INTEGRITY = f"sqlite-utils query {FILE} 'PRAGMA integrity_check' --raw"
ROUNDS = 2


def test_fossil(workspace):
    """Fossil has its own SQLite, replaces rows, and rebuilds most of its tables."""
    require("fossil")
    # `fossil init` refuses the empty file that `run` would create.
    shell(workspace, f"mkdir data; fossil init {FILE}; fossil open {FILE} --workdir checkout")
    work = """
        cd checkout
        seq ${ROUND}000 > numbers.txt
        fossil add numbers.txt
        fossil commit -m "count to ${ROUND}000"
        echo "How to count" | fossil wiki create "Page $ROUND"
        fossil ticket add title "Ticket $ROUND" status Open
        fossil fts-config enable cdtw
        fossil fts-config index on
        fossil rebuild --analyze --vacuum
    """
    report = f"""
        fossil timeline -R {FILE}
        fossil cat numbers.txt -R {FILE} -r tip
        fossil ticket show 0 -R {FILE}
        fossil test-integrity -R {FILE}
        fossil sql -R {FILE} "SELECT rowid FROM ftsidx WHERE ftsidx MATCH 'count'"
    """
    integrity = f"fossil sql -R {FILE} '.mode list' 'PRAGMA integrity_check'"
    return check_restores(workspace, work, report, "count to 2000", integrity)


def test_beets(workspace):
    """beets stores paths as blobs, and replaces the rows of its flexible attributes."""
    (workspace.folder / "beets.yaml").write_text(f"library: {workspace.folder / FILE}\nplugins: []\n")
    work = """
        python "$PROGRAMS/album.py" opus$ROUND
        beet -c beets.yaml import --noautotag --nocopy --quiet opus$ROUND
        beet -c beets.yaml modify --yes --nomove mood=mood$ROUND
        beet -c beets.yaml remove --force track:3..5
    """
    report = "beet -c beets.yaml list --format '$id $added $path $artist $album $title $mood'"
    return check_restores(workspace, work, report, "Dvořák opus1 Dance 2 mood2")


def test_sqlite_utils(workspace):
    """sqlite-utils rebuilds tables, and `enable-counts` puts triggers on the shadow tables of FTS5."""
    work = f"""
        (echo name,kind; seq -f 'plant %g,fern' 200) | sqlite-utils insert {FILE} plants$ROUND - --csv
        sqlite-utils extract {FILE} plants$ROUND kind
        sqlite-utils transform {FILE} plants$ROUND --rename name title
        sqlite-utils enable-fts {FILE} plants$ROUND title --create-triggers
        sqlite-utils query {FILE} "DELETE FROM plants$ROUND WHERE rowid % 2 = 1"
        sqlite-utils enable-counts {FILE} plants$ROUND plants${{ROUND}}_fts_data plants${{ROUND}}_fts_docsize
        sqlite-utils analyze {FILE}
    """
    report = f"sqlite-utils search {FILE} plants1 42; sqlite-utils rows {FILE} _counts; sqlite-utils triggers {FILE}"
    return check_restores(workspace, work, report, "plant 42")


def test_trac(workspace):
    """Trac's tables have composite keys, and it creates its file with a rollback journal."""
    shell(workspace, f'mkdir data; trac-admin site initenv Example "sqlite:$PWD/{FILE}"')
    work = """
        echo "Edition $ROUND" > page.txt
        trac-admin site wiki import Notes page.txt
        trac-admin site milestone add release$ROUND
        trac-admin site wiki remove 'Trac*'
    """
    report = "trac-admin site wiki list; trac-admin site wiki export Notes; trac-admin site milestone list"
    return check_restores(workspace, work, report, "Edition 2")


def test_optuna(workspace):
    """Optuna creates its schema with SQLAlchemy and Alembic, and stores floats."""
    work = f"""python -c 'import optuna
study = optuna.create_study(storage="sqlite:///{FILE}", study_name="parabola", load_if_exists=True)
study.optimize(lambda trial: trial.suggest_float("x", -9, 9) ** 2, n_trials=10)'
    """
    report = f"optuna trials --storage sqlite:///{FILE} --study-name parabola --format json"
    return check_restores(workspace, work, report, '"number": 19')


def test_sqlite_vec(workspace):
    """sqlite-vec is a module that Syncline lacks, and writes into its blobs in place."""
    # Not every build of Python can load extensions.
    require("sqlite3")
    extension = "$(python -c 'import sqlite_vec; print(sqlite_vec.loadable_path())')"
    sqlite = f'sqlite3 -bail {FILE} ".timeout 60000" ".load {extension}"'
    work = f"""{sqlite} "
        CREATE VIRTUAL TABLE IF NOT EXISTS points USING vec0 (position float[2]);
        INSERT INTO points (position) SELECT json_array(value, $ROUND) FROM generate_series(1, 50);
        DELETE FROM points WHERE rowid = $ROUND"
    """
    report = f"""{sqlite} "SELECT rowid, distance FROM points WHERE position MATCH '[7, 2]' AND k = 5" """
    integrity = f"{sqlite} 'PRAGMA integrity_check'"
    return check_restores(workspace, work, report, "57|0.0", integrity, unknown=["points"])


def test_anki(workspace):
    """Anki locks its file exclusively, so it is backed up while closed. Its collation makes the restore inexact."""
    anki = f'python "$PROGRAMS/flashcards.py" {FILE}'
    shell(workspace, "mkdir data")
    for deck in ("Éclair", "dessert"):
        shell(workspace, f'{anki} add {deck}; "$SYNCLINE" backup {FILE} --to backup || test $? = 4')
    # The repair creates tables again, which moves them to the end of the schema.
    shell(workspace, f"{DUMP} | sort > dump.before; {anki} report > report.before")
    check_diff(workspace)
    lose_data(workspace)

    assert workspace.attempt("refused", [*RUN, "touch", "started"]) == 4, "run accepts an inexact restore"
    assert "RESTORE_INEXACT" in workspace.log("refused") and not (workspace.folder / "started").exists()
    shell(workspace, f'"$SYNCLINE" restore backup --to {FILE} --json > restore.json && exit 1; test $? = 4')
    shell(workspace, f"{anki} repair restore.json; {DUMP} | sort > dump.after; {anki} report > report.after")
    assert_unchanged(workspace)
    return "the restore says that it is inexact, and its SQL repairs the file"


def require(program):
    if not shutil.which(program):
        raise Skip(f"{program} is not installed: ./test --long --install")


def shell(workspace, script, under=(), **environment):
    workspace.run(
        "shell",
        [*under, "sh", "-exc", script],
        PATH=f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        HOME=str(workspace.folder),
        USER="ada",
        PROGRAMS=str(PROGRAMS),
        **environment,
    )


def lose_data(workspace):
    """Deletes the file, its WAL and the node's data directory."""
    shutil.rmtree(workspace.folder / "data")
    (workspace.folder / "data").mkdir()


def check_restores(workspace, work, report, expected, integrity=PYTHON_INTEGRITY, unknown=()):
    """From the second round on, `work` writes to a restored file. The last `report` must print `expected`."""
    (workspace.folder / "data").mkdir(exist_ok=True)
    for number in range(1, ROUNDS + 1):
        shell(workspace, f"({work}); ({report}) > report.before; {DUMP} > dump.before", RUN, ROUND=str(number))
        lose_data(workspace)
        shell(workspace, f'{DUMP} > dump.after; ({report}) > report.after; test "$({integrity})" = ok', RUN)
        assert_unchanged(workspace)
    assert expected in (workspace.folder / "report.after").read_text(), f"the program does not print {expected!r}"
    check_diff(workspace)
    check_import(workspace, unknown)
    return f"{ROUNDS} restores give the same database and output; diff and import take the file"


def assert_unchanged(workspace):
    for name in ("dump", "report"):
        before = (workspace.folder / f"{name}.before").read_text().splitlines()
        after = (workspace.folder / f"{name}.after").read_text().splitlines()
        assert before, f"the {name} is empty"
        difference = [line[:300] for line in islice(difflib.unified_diff(before, after, n=0, lineterm=""), 40)]
        assert not difference, "\n".join([f"the {name} differs after the restore", *difference])


def check_diff(workspace):
    shell(workspace, f'cp -R data twin; "$SYNCLINE" diff {FILE} twin/app.db')


def check_import(workspace, unknown):
    """`unknown` names the virtual tables whose module Syncline lacks."""
    url = workspace.start_node()
    exclude = " ".join(f"--exclude {table}" for table in unknown)
    shell(workspace, f'"$SYNCLINE" import {url} --sqlite {FILE} {exclude}')
