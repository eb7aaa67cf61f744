"""A SQLAlchemy 2 dialect: `syncline://:TOKEN@HOST:PORT/DATABASE`, or `syncline+https://` with TLS.

It is SQLAlchemy's SQLite dialect on another driver. It keeps the name `sqlite`, so `with_variant`, the `sqlite_*`
arguments and Alembic treat it as SQLite.
"""

from .dialect import SynclineDialect, SynclineHttpsDialect

__all__ = ["SynclineDialect", "SynclineHttpsDialect"]
