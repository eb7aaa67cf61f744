"""Applications on a cluster whose leader is killed. Each test runs with serial and with concurrent transactions."""

import json
import sys

import nodes
from workspace import INSTALLED, PROGRAMS, Skip, python


def sqlalchemy_url(urls):
    first, *others = (url.removeprefix("http://") for url in urls)
    return f"syncline://{first}/main?nodes={','.join(others)}"


def test_optuna(failover):
    """Optuna numbers a trial by counting the trials with smaller keys, and hides trials that share a number."""
    workspace = failover.workspace
    url = sqlalchemy_url(failover.urls())
    workspace.run("create", python("study.py", "create", url))
    for number in range(4):
        command = python("study.py", "optimize", sqlalchemy_url(failover.urls(number)))
        failover.start_client(f"worker{number}", command, may_exit=True)
    failover.kill_leader()
    summary = failover.check("""
        SELECT value_json ->> '$' FROM trials JOIN trial_user_attributes USING (trial_id)
        JOIN trial_params USING (trial_id) JOIN trial_values USING (trial_id) WHERE state = 'COMPLETE'
    """)

    workspace.run("export", python("study.py", "export", url))
    failover.ledger().check(json.loads((workspace.folder / "trials.json").read_text()))
    numbers = [number for (number,) in failover.query("SELECT number FROM trials ORDER BY trial_id")]
    assert numbers == list(range(len(numbers))), f"the trials are not numbered consecutively: {numbers}"
    return summary


def test_django_tasks_db(failover):
    """Workers claim tasks under BEGIN EXCLUSIVE, and exit on a conflict. Each task must run once."""
    workspace = failover.workspace
    url = ",".join(failover.urls())
    workspace.run("migrate", python("manage.py", "migrate", "--run-syncdb"), SYNCLINE_URL=url)
    command = python("manage.py", "shell", "--verbosity=0", "-c", "from jobs.tasks import produce; produce()")
    producer = failover.start_client("producer", command, SYNCLINE_URL=url)
    command = python("manage.py", "db_worker", "--verbosity=0")
    workers = [
        failover.start_client(f"worker{number}", command, may_exit=True, SYNCLINE_URL=",".join(failover.urls(number)))
        for number in range(3)
    ]
    failover.kill_leader()

    producer.stop()
    tasks = "(SELECT args_kwargs ->> '$.args[0]' AS key, * FROM django_tasks_database_dbtaskresult)"
    nodes.wait_until("the queue is empty", lambda: not failover.query(f"SELECT 1 FROM {tasks} WHERE status = 'READY'"))
    summary = failover.check(f"SELECT 'enqueue-' || key FROM {tasks} UNION ALL SELECT 'run-' || key FROM jobs_delivery")

    unfinished = failover.query(f"""
        SELECT key, status FROM {tasks} WHERE status != 'SUCCESSFUL' OR key NOT IN (SELECT key FROM jobs_delivery)
    """)
    # A worker that cannot learn whether its claim committed exits, and django-tasks-db never releases that task.
    unknown_claims = sum("the outcome of the write is unknown" in workspace.log(worker.name) for worker in workers)
    assert len(unfinished) <= unknown_claims, f"tasks did not finish: {unfinished}"
    assert all(status == "RUNNING" for _, status in unfinished), f"tasks failed: {unfinished}"
    return summary


def test_fastapi(failover):
    """Each order takes the next number from a counter, and the customer's next request must find the order."""
    workspace = failover.workspace
    # One server begins at the leader, and the other at a follower.
    shops = [start_shop(workspace, f"shop{number}", failover.urls(number)) for number in range(2)]
    for number in range(4):
        failover.start_client(f"customer{number}", python("customer.py", shops[number % 2]))
    failover.kill_leader()
    summary = failover.check("SELECT key FROM orders")

    [counts] = failover.query("SELECT count(*), count(DISTINCT number), (SELECT value FROM counter) FROM orders")
    assert len(set(counts)) == 1, f"the orders, their distinct numbers and the counter differ: {counts}"
    return summary


def start_shop(workspace, name, urls):
    port = nodes.reserve_port(workspace.stack)
    command = [sys.executable, "-m", "uvicorn", "shop:app", f"--app-dir={PROGRAMS}", f"--port={port}"]
    server = workspace.start(name, [*command, "--no-access-log"], DATABASE_URL=sqlalchemy_url(urls))
    address = f"http://127.0.0.1:{port}"

    def has_started():
        assert server.poll() is None, f"{name} exited with {server.returncode}"
        return nodes.get_json(f"{address}/openapi.json")

    nodes.wait_until(f"{name} has started", has_started)
    return address


def test_go_over_websocket(failover):
    """Go's pool keeps its sockets to the followers, so their streams must recover from the lost transactions."""
    program = INSTALLED / "go" / "suite"
    if not program.exists():
        raise Skip("the Go client is not installed: tests/clients/install go")
    for table in (
        "orders (key, number)",
        "lines (key)",
        "visits (key TEXT PRIMARY KEY)",
        "counter AS SELECT 0 AS value",
    ):
        failover.query(f"CREATE TABLE {table}")
    followers = failover.urls()[1:]
    for number in range(4):
        failover.start_client(f"go{number}", [program, "libsql-go-ws", "failover", followers[number % 2]])
    failover.kill_leader()
    summary = failover.check("SELECT key FROM orders")
    failover.ledger().check([key for (key,) in failover.query("SELECT key FROM lines")])

    [counts] = failover.query("""
        SELECT count(*), count(DISTINCT number), (SELECT count(*) FROM lines), (SELECT value FROM counter) FROM orders
    """)
    assert len(set(counts)) == 1, f"the orders, their distinct numbers, their lines and the counter differ: {counts}"
    return summary
