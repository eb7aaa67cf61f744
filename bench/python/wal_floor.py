"""Shows what a checkpoint and a long read cost the writer of a plain SQLite file, without Syncline.

Two files take turns. The first is written alone, and then while another thread checkpoints it. The second has an
idle reader, so its WAL never restarts. BENCH_DIR names the folder for the files, which need about 2 GB.
"""

import os
import random
import sqlite3
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

ROWS = 800_000
UPDATES_PER_COMMIT = 16
COMMITS_PER_TURN = 250
TURNS_PER_LINE = 16
LINES = 4


def connect(path: Path) -> sqlite3.Connection:
    db = sqlite3.connect(path, check_same_thread=False)
    db.executescript("PRAGMA synchronous = FULL; PRAGMA wal_autocheckpoint = 0; PRAGMA cache_size = -32000")
    return db


def create(path: Path) -> tuple[sqlite3.Connection, sqlite3.Connection]:
    """Returns the writer and a second connection."""
    db = connect(path)
    db.executescript(f"""
        CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance, filler);
        WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
        INSERT INTO accounts SELECT i, 2, zeroblob(84) FROM n;
        PRAGMA journal_mode = WAL""")
    return db, connect(path)


def commit(db: sqlite3.Connection) -> None:
    keys = [(random.randint(1, ROWS),) for _ in range(UPDATES_PER_COMMIT)]
    with db:
        db.executemany("UPDATE accounts SET balance = balance + 1 WHERE id = ?", keys)


def checkpoint(db: sqlite3.Connection) -> None:
    db.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()


def rate(db: sqlite3.Connection) -> float:
    began = time.perf_counter()
    for _ in range(COMMITS_PER_TURN):
        commit(db)
    return COMMITS_PER_TURN / (time.perf_counter() - began)


def rate_beside_checkpoint(db: sqlite3.Connection, checkpointer: sqlite3.Connection, file: int) -> float:
    with ThreadPoolExecutor(1) as thread:
        began = time.perf_counter()
        copied = thread.submit(checkpoint, checkpointer)
        # SQLite would leave this sync to a checkpoint that reaches the end of the WAL.
        synced = thread.submit(os.fsync, file)
        commits = 0
        while not synced.done():
            commit(db)
            commits += 1
        copied.result()
        synced.result()
        return commits / (time.perf_counter() - began)


def measure(folder: Path) -> None:
    usual, checkpointer = create(folder / "usual.db")
    # It stays open, because closing any descriptor of a file releases the locks of the process.
    file = os.open(folder / "usual.db", os.O_RDWR)
    held, reader = create(folder / "held.db")
    reader.executescript("BEGIN; SELECT count(*) FROM sqlite_schema")
    for _ in range(LINES):
        beside_checkpoint, beside_reader = [], []
        for _ in range(TURNS_PER_LINE):
            alone = rate(usual)
            beside_checkpoint.append(rate_beside_checkpoint(usual, checkpointer, file) / alone)
            checkpoint(usual)
            beside_reader.append(rate(held) / alone)
        megabytes = (folder / "held.db-wal").stat().st_size >> 20
        print(
            f"share of the usual rate: {median(beside_checkpoint):.2f} beside a checkpoint, "
            f"{median(beside_reader):.2f} beside an idle reader with a WAL of up to {megabytes} MiB",
            flush=True,
        )


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=os.environ.get("BENCH_DIR")) as temporary:
        measure(Path(temporary))
