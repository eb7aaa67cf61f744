"""Runs each workload on Syncline and on its baseline in turn, and prints the medians."""

import argparse
import os
import signal
import sqlite3
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import mean, median

import blog
import fetching
import libsql
from databases import ServerDatabase
from scene import Scene

import syncline

# These replace the settings of the tests, which trade durability for speed and log more than the default.
POSTGRES_SETTINGS = ["fsync=on", "wal_level=replica", "shared_buffers=512MB"]

# The speed of a shared machine drifts within seconds, so the two sides alternate within each run.
TURN_SECONDS_PER_CLIENT = 0.05

# Reads come first, while both databases still have the same rows.
ACTIONS = {
    "django": {
        "read": "a Django view that reads",
        "reconnect_and_read": "a Django view that connects and reads",
        "write": "a Django view that writes",
    },
    "sqlalchemy": {"read": "a SQLAlchemy session that reads", "write": "a SQLAlchemy session that writes"},
}
UNCOUNTED_COMMENTS = "SELECT (SELECT count(*) FROM blog_comment) - (SELECT sum(comments) FROM blog_article)"


def compare(
    what: str, baseline: str, rates: list[Callable[[], float]], turns: int, settings: argparse.Namespace
) -> None:
    """`rates` measure Syncline and the baseline for one turn. A ratio above 1 means that Syncline is better."""
    samples: list[list[float]] = [[], []]
    for turn in range(settings.runs * turns):
        for side in (1, 0) if turn % 2 else (0, 1):
            samples[side].append(rates[side]())
    ours, theirs = (median(mean(side[i : i + turns]) for i in range(0, len(side), turns)) for side in samples)
    what += f", + {settings.delay_us / 1000:g} ms" if settings.delay_us else ", native"
    print(f"| python: {what} | {ours:,.0f}/s | {theirs:,.0f}/s {baseline} | {ours / theirs:.2f} | |", flush=True)


def start_node(scene: Scene, statements: list[str], **database: str) -> str:
    url = scene.node(f"node{len(scene.nodes)}", {"main": {"default": True, **database}}).start().url
    with closing(syncline.connect(url)) as db:
        db.executescript(";".join(statements))
    return url


def start_postgres(scene: Scene, articles: int) -> ServerDatabase:
    server = scene.server("postgres", *POSTGRES_SETTINGS)
    return scene.database(server, *blog.load_statements(is_postgres=True, articles=articles))


def compare_sites(what: str, sites: list[blog.Site], action: str, clients: int, settings: argparse.Namespace) -> None:
    assert sites[0].warm_up(action, clients) == sites[1].warm_up(action, clients), "the responses differ"
    turns = max(1, round(settings.seconds / (TURN_SECONDS_PER_CLIENT * clients)))
    rates = [partial(site.rate, action, clients, settings.seconds / turns) for site in sites]
    compare(what, "PostgreSQL", rates, turns, settings)


def compare_framework(scene: Scene, framework: str, settings: argparse.Namespace) -> None:
    articles = max(1, settings.rows // blog.COMMENTS_PER_ARTICLE)
    load = blog.load_statements(is_postgres=False, articles=articles)
    node_urls = [start_node(scene, load), start_node(scene, load, transactions="concurrent")]
    postgres = start_postgres(scene, articles)
    default, concurrent, baseline = (
        scene.own(blog.Site(f"{framework}_blog", url, articles, max(settings.clients)))
        for url in (*node_urls, postgres.url)
    )
    for action, name in ACTIONS[framework].items():
        if settings.delay_us and action != "write":
            continue
        for clients in settings.clients:
            what = f"{name}, {clients} client{'s' * (clients > 1)}"
            compare_sites(what, [default, baseline], action, clients, settings)
            if action == "write" and clients > 1:
                compare_sites(f"{what}, concurrent", [concurrent, baseline], action, clients, settings)
    assert postgres.sql(UNCOUNTED_COMMENTS) == [(0,)]
    for url in node_urls:
        with closing(syncline.connect(url)) as db:
            assert db.execute(UNCOUNTED_COMMENTS).fetchall() == [(0,)]


def compare_floor(scene: Scene, framework: str, file: Path, settings: argparse.Namespace) -> None:
    """The writes on a local SQLite file, which has one write lock as `serial` transactions do."""
    articles = max(1, settings.rows // blog.COMMENTS_PER_ARTICLE)
    load = blog.load_statements(is_postgres=False, articles=articles)
    with closing(sqlite3.connect(file)) as db:
        db.executescript(";".join(["PRAGMA journal_mode = WAL", *load]))
        assert db.execute("PRAGMA synchronous").fetchall() == [(2,)], "this SQLite does not sync each commit"
    postgres = start_postgres(scene, articles)
    sites = [
        scene.own(blog.Site(f"{framework}_blog", url, articles, max(settings.clients)))
        for url in (f"sqlite:///{file}", postgres.url)
    ]
    for clients in settings.clients:
        what = f"{ACTIONS[framework]['write']}, {clients} client{'s' * (clients > 1)}, on an SQLite file"
        compare_sites(what, sites, "write", clients, settings)


def compare_driver(scene: Scene, settings: argparse.Namespace) -> None:
    rows = settings.rows
    url = start_node(scene, fetching.load_statements(rows))
    for name, fetch in (("rows of a large result", fetching.all_rows), ("one row by its key", fetching.single_rows)):
        assert fetch(syncline.connect(url), rows) == fetch(libsql.connect(url), rows), "the rows differ"
        rates = [partial(fetching.rows_per_second, driver, url, fetch, rows) for driver in (syncline, libsql)]
        compare(f"the driver, {name}", "`libsql`", rates, turns=1, settings=settings)


def delay_syncs(microseconds: int, folder: str) -> None:
    """PostgreSQL may run as another user, who must be able to load the shim."""
    os.chmod(folder, 0o755)
    shim = subprocess.check_output([Path(__file__).parents[2] / "tests/shim/build", folder], text=True).strip()
    os.environ.update(LD_PRELOAD=shim, SHIM_DELAY_US=str(microseconds))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/python/run")
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--only", type=lambda text: text.split(","), default="django,sqlalchemy,driver")
    parser.add_argument("--clients", type=lambda text: list(map(int, text.split(","))), default="1,4")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--delay-us", type=int, default=0, help="added to each fsync; only writes are measured then")
    parser.add_argument("--floor", action="store_true", help="measures writes to an SQLite file instead of Syncline")
    settings = parser.parse_args()
    if not set(settings.only) <= {*ACTIONS, "driver"}:
        parser.error("--only takes django, sqlalchemy and driver")
    return settings


def main() -> None:
    settings = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as folder:
        if settings.delay_us:
            delay_syncs(settings.delay_us, folder)
        for part in settings.only:
            with Scene(settings.program, shared=None) as scene:
                if part in ACTIONS and settings.floor:
                    compare_floor(scene, part, Path(folder, f"{part}.db"), settings)
                elif part in ACTIONS:
                    compare_framework(scene, part, settings)
                elif not settings.delay_us and not settings.floor:
                    compare_driver(scene, settings)


if __name__ == "__main__":
    main()
