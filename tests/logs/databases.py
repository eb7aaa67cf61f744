"""One database on a server, in a file or on a node."""

from urllib.parse import quote

from sessions import Connectable, NodeSession, SqliteSession

POSTGRES_TABLES = """
    SELECT concat(nullif(nspname, 'public') || '.', relname) FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^pg_|^information_schema$'"""
MYSQL_TABLES = "SHOW FULL TABLES WHERE table_type <> 'VIEW'"
SQLITE_TABLES = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%'"


class Database(Connectable):
    server = None

    def __str__(self):
        return self.url

    @property
    def follower_url(self):
        return self.url

    def quoted(self, table):
        mark = "`" if self.engine in ("mariadb", "mysql") else '"'
        parts = table.split(".", 1) if self.engine == "postgres" else [table]
        return ".".join(mark + part.replace(mark, mark * 2) + mark for part in parts)

    def tables(self):
        """The names of the tables, without Syncline's own."""
        queries = {"postgres": POSTGRES_TABLES, "mariadb": MYSQL_TABLES, "mysql": MYSQL_TABLES}
        names = (row[0] for row in self.sql(queries.get(self.engine, SQLITE_TABLES)))
        return sorted(name for name in names if not name.lstrip("_").startswith("syncline"))

    def rows(self, table):
        rows = self.sql(f"SELECT * FROM {self.quoted(table)}")
        return sorted(rows, key=sort_key)


def sort_key(values):
    """Orders values as Syncline orders keys: NULL, numbers, text, bytes. Other types count as their text."""
    ranks = {type(None): 0, bool: 1, int: 1, float: 1, str: 2, bytes: 3}
    return [(ranks[type(value)], value) if type(value) in ranks else (2, str(value)) for value in values]


class ServerDatabase(Database):
    def __init__(self, server, name):
        self.server = server
        self.engine = server.engine
        self.name = name

    @property
    def url(self):
        return self.url_as(self.server.superuser)

    @property
    def follower_url(self):
        return self.url_as("follower")

    def url_as(self, user, password=None):
        login = f"{user}:{quote(password, safe='')}" if password else user
        return f"{self.server.scheme}://{login}@127.0.0.1:{self.server.port}/{self.name}"

    def connect(self):
        return self.server.connect(self.name)

    def on(self, server):
        return ServerDatabase(server, self.name)


class SqliteDatabase(Database):
    engine = "sqlite"

    def __init__(self, path):
        self.path = path
        self.name = path.stem
        self.url = f"sqlite:{path}"

    def connect(self):
        return SqliteSession(self.path)


class NodeDatabase(Database):
    engine = "node"

    def __init__(self, node, name="main"):
        self.node = node
        self.name = name
        self.url = f"{node.url}/{name}"

    def connect(self):
        return NodeSession(self.node, self.name)
