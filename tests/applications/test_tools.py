"""Tools on a single node."""

import shutil
from contextlib import closing

from workspace import INSTALLED, PROGRAMS, Skip, python, query

import syncline

AUTHORS = [(1, "ada"), (2, "bob")]
BOOKS = [(1, 1), (2, 1), (3, 2)]


def test_mlflow(workspace):
    """MLflow picks its SQL by the URL's scheme, registers `regexp`, and rebuilds tables in its migrations."""
    url = workspace.start_node()
    command = python("tracking.py", url.replace("http:", "sqlite+syncline:") + "/main")
    workspace.run("mlflow", command, MLFLOW_DISABLE_TELEMETRY="true")
    assert query(url, "SELECT count(*) FROM metrics") == [(6,)], "the metrics are not at the node"
    assert query(url, "PRAGMA foreign_key_check") == [], "rows have lost their parents"
    return "migrates, tracks and searches runs, and registers a model"


def test_pandas_replace_is_refused(workspace):
    url = workspace.start_node()
    create_library(url)
    workspace.attempt("pandas", python("replace_authors.py", f"syncline+{url}"))
    return check_refused(url, workspace.log("pandas"))


def test_pandas_replace_without_foreign_keys(workspace):
    url = workspace.start_node("foreign_keys = false")
    create_library(url)
    workspace.run("pandas", python("replace_authors.py", f"syncline+{url}"))
    check_rows(url, [(1, "ADA"), (2, "BOB")])
    return "the table is replaced, and its children are kept"


def test_drizzle_kit_push_is_refused(workspace):
    url = workspace.start_node()
    push_a_rebuild(workspace, url)
    return check_refused(url, workspace.log("drizzle-kit"))


def test_drizzle_kit_push_without_foreign_keys(workspace):
    url = workspace.start_node("foreign_keys = false")
    push_a_rebuild(workspace, url)
    check_rows(url, AUTHORS)
    default = query(url, "SELECT dflt_value FROM pragma_table_info('authors') WHERE name = 'name'")
    assert default == [("'anonymous'",)], "the table was not rebuilt"
    return "the table is rebuilt, and its children are kept"


def create_library(url):
    query(url, "CREATE TABLE authors (id INTEGER PRIMARY KEY, name TEXT)")
    query(url, "CREATE TABLE books (id INTEGER PRIMARY KEY, author INTEGER REFERENCES authors (id) ON DELETE CASCADE)")
    insert_rows(url)


def insert_rows(url):
    with closing(syncline.connect(url)) as database, database:
        database.executemany("INSERT INTO authors VALUES (?, ?)", AUTHORS)
        database.executemany("INSERT INTO books VALUES (?, ?)", BOOKS)


def push_a_rebuild(workspace, url):
    """Pushes a schema, inserts rows, and pushes a new default, for which drizzle-kit rebuilds `authors`."""
    installed = INSTALLED / "applications/node"
    if not (installed / "installed").exists() or not shutil.which("node"):
        raise Skip("drizzle-kit or Node.js is not installed: ./test --long --install")
    (workspace.folder / "node_modules").symlink_to(installed / "node_modules")
    shutil.copy(PROGRAMS / "schema.js", workspace.folder)
    command = ["node_modules/.bin/drizzle-kit", "push", "--dialect=sqlite", "--schema=schema.js", f"--url={url}"]
    workspace.run("drizzle-kit", command, DEFAULT_NAME="nobody")
    insert_rows(url)
    workspace.attempt("drizzle-kit", command, DEFAULT_NAME="anonymous")


def check_rows(url, authors):
    for table, expected in {"books": BOOKS, "authors": authors}.items():
        rows = query(url, f"SELECT * FROM {table} ORDER BY id")
        assert rows == expected, f"{table} has the rows {rows} instead of {expected}"


def check_refused(url, output):
    """The tool drops `authors` outside a transaction, which would delete the books."""
    check_rows(url, AUTHORS)
    assert "foreign_keys = false" in output, "the tool did not show the node's hint"
    return "all rows are kept, and the tool shows the hint"
