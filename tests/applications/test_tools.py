"""Tools on a single node."""

from contextlib import closing

from workspace import python, query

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


def test_pandas_replace(workspace):
    """pandas drops `authors` outside a transaction, which must not delete the books."""
    url = workspace.start_node()
    create_library(url)
    workspace.run("pandas", python("replace_authors.py", f"syncline+{url}"))
    check_rows(url, [(1, "ADA"), (2, "BOB")])
    return "the table is replaced, and its children are kept"


def test_drizzle_kit_push(workspace):
    """For a new default, drizzle-kit rebuilds `authors` outside a transaction."""
    workspace.copy_javascript("schema.js")
    url = workspace.start_node()
    command = ["node_modules/.bin/drizzle-kit", "push", "--dialect=sqlite", "--schema=schema.js", f"--url={url}"]
    workspace.run("drizzle-kit", command, DEFAULT_NAME="nobody")
    insert_rows(url)
    workspace.run("drizzle-kit", command, DEFAULT_NAME="anonymous")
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


def check_rows(url, authors):
    for table, expected in {"books": BOOKS, "authors": authors}.items():
        rows = query(url, f"SELECT * FROM {table} ORDER BY id")
        assert rows == expected, f"{table} has the rows {rows} instead of {expected}"
