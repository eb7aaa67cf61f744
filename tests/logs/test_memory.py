"""The memory of `sync --log` does not grow with a transaction."""

import os

from harness import each, only_in, sized, wait_equal, wait_until

ROWS = int(os.environ.get("SYNCLINE_ROWS") or sized(0, 1_000_000, 10_000_000))
MAX_BYTES = 256 << 20
PATIENCE = 3600


def insert_all(engine):
    if engine == "postgres":
        return f"INSERT INTO big SELECT i, i % 1000 FROM generate_series(0, {ROWS - 1}) i"
    if engine == "mariadb":
        return f"INSERT INTO big SELECT seq, seq % 1000 FROM seq_0_to_{ROWS - 1}"
    # Compression makes the whole transaction a single event.
    return f"""SET binlog_transaction_compression = ON, cte_max_recursion_depth = {ROWS};
        INSERT INTO big WITH RECURSIVE s (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM s WHERE i < {ROWS - 1})
        SELECT i, i % 1000 FROM s"""


@only_in("all")
@each("postgres", "mariadb", "mysql")
def test_a_huge_transaction_fits_in_256_mib(scene, engine):
    setting = "max_slot_wal_keep_size=20GB" if engine == "postgres" else "innodb-buffer-pool-size=512M"
    a = scene.database(scene.server(engine, setting), "CREATE TABLE big (id int PRIMARY KEY, n int)")
    b = scene.database("sqlite")
    sync = scene.follow(a.follower_url, b, "--create")
    a.sql("INSERT INTO big VALUES (-1, 0)")
    wait_equal(a, b)

    def wait_for(query):
        wanted = a.sql(query)
        wait_until(f"B gives {wanted}", lambda: not sync.is_running() or b.sql(query) == wanted, PATIENCE)
        assert sync.is_running(), f"sync exited with {sync.wait()}"

    for statement in (insert_all(engine), "DELETE FROM big WHERE id >= 10"):
        a.sql(statement)
        wait_for("SELECT max(id) FROM big")
        wait_for("SELECT count(*), sum(id), sum(id % 997 * n) FROM big")
    peak = sync.peak_memory()
    assert peak < MAX_BYTES, f"sync took {peak >> 20} MiB"
    return f"{peak >> 20} MiB for {ROWS:,} rows"
