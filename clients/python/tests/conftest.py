import asyncio
import contextlib
import inspect

import pytest
from nodes import PATIENCE, Node
from proxy import Proxy

import syncline


def pytest_pyfunc_call(pyfuncitem):
    """Runs each `async def` test in an event loop of its own."""
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    asyncio.run(asyncio.wait_for(test(**arguments), PATIENCE))
    return True


@pytest.fixture(autouse=True)
def forget_silent_nodes(monkeypatch):
    """A later test may get the port of a silent proxy."""
    monkeypatch.setattr("syncline.silence._silent_until", {})


@pytest.fixture(scope="session")
def shared_node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("shared")) as node:
        yield node.configure().start()


@pytest.fixture
def node(shared_node):
    """A node with an empty database, which the test must leave running."""
    with contextlib.closing(syncline.connect(shared_node.url, foreign_keys=False)) as db:
        tables = db.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'")
        for (name,) in tables:
            db.execute(f"DROP TABLE [{name}]")
    return shared_node


@pytest.fixture
def own_node(tmp_path):
    """A node that the test configures and starts."""
    with Node(tmp_path) as node:
        yield node


@pytest.fixture
def connect(node):
    """Opens connections, by default to `node`, and closes them after the test."""
    with contextlib.ExitStack() as connections:

        def connect(url=node.url, **options):
            return connections.enter_context(contextlib.closing(syncline.connect(url, **options)))

        yield connect


@pytest.fixture
def db(connect):
    return connect()


@pytest.fixture
def proxy(node):
    with Proxy(node.port) as proxy:
        yield proxy
