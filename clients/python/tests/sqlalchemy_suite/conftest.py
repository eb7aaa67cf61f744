import pytest
from sqlalchemy.dialects import registry

# The suite calls create_engine even for an async dialect, so the URL must select that dialect.
registry.register("syncline.asyncio", "syncline.sqlalchemy.dialect", "AsyncDialect")

pytest.register_assert_rewrite("sqlalchemy.testing.assertions")

from sqlalchemy.testing.plugin.pytestplugin import *  # noqa: E402, F403
