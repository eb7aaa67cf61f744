"""A SQLAlchemy 2 dialect: `syncline://:TOKEN@HOST:PORT/DATABASE`, or `syncline+https://` with TLS.

It is SQLAlchemy's SQLite dialect on another driver. It keeps the name `sqlite`, so `with_variant`, the `sqlite_*`
arguments and Alembic treat it as SQLite. `create_async_engine` takes the same URLs. `sqlite+syncline://` is for
applications that accept only the URLs of databases that they know.
"""

from .dialect import SynclineDialect, SynclineHttpsDialect

__all__ = ["SynclineDialect", "SynclineHttpsDialect"]
