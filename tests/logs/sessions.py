"""Connections in autocommit mode, through drivers that share no code with Syncline."""

import base64
import json
import sqlite3
from contextlib import closing, suppress
from http.client import HTTPException

import psycopg2
import psycopg2.extras
import pymysql
from node import PATIENCE, Refused, request

DRIVER_ERRORS = (psycopg2.Error, pymysql.Error, sqlite3.Error, Refused, HTTPException, OSError)

psycopg2.extras.register_uuid()


class Connectable:
    """Runs each call in a new session from `connect()`."""

    def sql(self, *scripts):
        with closing(self.connect()) as session:
            return session.sql(*scripts)

    def value(self, query):
        with closing(self.connect()) as session:
            return session.value(query)


class Session:
    """`columns` has the names of the last result's columns."""

    def sql(self, *scripts):
        """Returns the rows of the last statement."""
        rows = []
        for script in scripts:
            rows = self.execute(script)
        return rows

    def value(self, query):
        rows = self.sql(query)
        return rows[0][0] if rows else None

    def fetch(self, cursor):
        self.columns = [column[0] for column in cursor.description or ()]
        rows = cursor.fetchall() if self.columns else []
        return [tuple(bytes(value) if isinstance(value, memoryview) else value for value in row) for row in rows]

    def close(self):
        with suppress(*DRIVER_ERRORS):
            self.connection.close()


class PostgresSession(Session):
    def __init__(self, server, database):
        self.connection = psycopg2.connect(
            host=str(server.folder), port=server.port, user=server.superuser, dbname=database or "postgres"
        )
        self.connection.autocommit = True

    def execute(self, script):
        with self.connection.cursor() as cursor:
            cursor.execute(script)
            return self.fetch(cursor)


class MysqlSession(Session):
    def __init__(self, server, database):
        self.connection = pymysql.connect(
            unix_socket=str(server.folder / "socket"),
            user=server.superuser,
            database=database,
            autocommit=True,
            ssl_disabled=True,
            conv={**pymysql.converters.conversions, pymysql.FIELD_TYPE.JSON: json.loads},
            client_flag=pymysql.constants.CLIENT.MULTI_STATEMENTS,
        )

    def execute(self, script):
        cursor = self.connection.cursor()
        cursor.execute(script.strip())
        while cursor.nextset():
            pass
        return self.fetch(cursor)


def sqlite_statements(script):
    statement = ""
    for part in script.split(";"):
        statement += part + ";"
        if sqlite3.complete_statement(statement):
            if statement.strip() != ";":
                yield statement
            statement = ""
    assert not statement, f"incomplete SQL: {statement}"


class SqliteSession(Session):
    def __init__(self, path):
        self.connection = sqlite3.connect(path, timeout=PATIENCE, isolation_level=None, check_same_thread=False)

    def execute(self, script):
        return [self.fetch(self.connection.execute(statement)) for statement in sqlite_statements(script)][-1]


class NodeSession(Session):
    def __init__(self, node, database):
        self.port = node.port
        self.path = f"/{database}/v3/pipeline"
        self.baton = None

    def send(self, message):
        text, _ = request(self.port, self.path, {"baton": self.baton, "requests": [message]})
        answer = json.loads(text)
        self.baton = answer["baton"]
        (result,) = answer["results"]
        if "error" in result:
            raise Refused(result["error"])
        return result["response"]

    def execute(self, script):
        for statement in sqlite_statements(script):
            result = self.send({"type": "execute", "stmt": {"sql": statement}})["result"]
        self.columns = [column["name"] for column in result["cols"]]
        return [tuple(map(cell_value, row)) for row in result["rows"]]

    def close(self):
        with suppress(*DRIVER_ERRORS):
            self.send({"type": "close"})


def cell_value(cell):
    if cell["type"] == "blob":
        return base64.b64decode(cell["base64"] + "==")
    return int(cell["value"]) if cell["type"] == "integer" else cell.get("value")
