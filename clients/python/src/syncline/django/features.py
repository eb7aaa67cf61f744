"""Features that Django's SQLite backend takes from the local library, taken from the node."""

from django.db.backends.sqlite3 import features as sqlite
from django.utils.functional import cached_property


class DatabaseFeatures(sqlite.DatabaseFeatures):
    # No node has an older SQLite, and Django checks this against the node when it first connects.
    minimum_database_version = (3, 47)
    can_alter_table_drop_column = True
    can_return_columns_from_insert = True
    supports_aggregate_order_by_clause = True
    supports_uuid7_function = True
    supports_regex_backreferencing = False
    # Django's probe for this would begin a transaction, and so wait for the writer.
    supports_json_field = True

    # This only sizes batches. A node takes 250,000 parameters, but so many can exceed `limits.request`.
    max_query_params = 999
    can_clone_databases = False

    @cached_property
    def django_test_skips(self) -> dict[str, set[str]]:
        skips = dict(super().django_test_skips)
        # Django adds this one if the local library is older than 3.47.
        skips.pop("SQLite does not parse escaped double quotes in the JSON path notation", None)
        return skips
