"""Tells SQLAlchemy's suite which of its tests apply.

The installed package assumes few features. These lists give it those that SQLAlchemy's own repository gives to a
SQLite file.
"""

from sqlalchemy.testing import exclusions
from sqlalchemy.testing.requirements import SuiteRequirements

SQLITE_HAS = """
    check_constraint_reflection computed_columns computed_columns_reflect_persisted computed_columns_stored
    computed_columns_virtual create_table_as ctes ctes_with_update_delete ctes_with_values datetime_literals
    dbapi_lastrowid expression_server_defaults fetch_expression fetch_offset_with_options
    fk_constraint_option_reflection_ondelete_noaction fk_constraint_option_reflection_ondelete_restrict
    fk_constraint_option_reflection_onupdate_restrict float_or_double_precision_behaves_generically
    foreign_key_constraint_name_reflection foreign_key_constraint_option_reflection_ondelete
    foreign_key_constraint_option_reflection_onupdate index_ddl_if_exists indexes_check_column_order
    indexes_with_expressions infinity_floats inline_check_constraint_reflection json_array_indexes json_type
    legacy_unconditional_json_extract nvarchar_types order_by_collation precision_numerics_retains_significant_digits
    reflect_table_options reflects_pk_names regexp_match repeated_column_foreign_keys repeated_remote_col_foreign_keys
    server_defaults skip_autocommit_rollback supports_bitwise_and supports_bitwise_not supports_bitwise_or
    supports_bitwise_shift supports_bitwise_xor table_ddl_if_exists tuple_in tuple_in_w_empty update_from
    view_column_reflection view_reflection views window_functions window_range window_range_numeric
    autocommit isolation_level unicode_ddl percent_schema_names datetime_historic date_historic timestamp_microseconds
    savepoints json_index_supplementary_unicode_element
"""
SQLITE_LACKS = """
    has_temp_table implicitly_named_constraints independent_connections parens_in_union_contained_select_w_limit_offset
    parens_in_union_contained_select_wo_limit_offset temp_table_names temp_table_reflect_indexes temp_table_reflection
    temporary_views server_side_cursors
"""
# TEMP objects and attached databases.
A_NODE_LACKS = "create_temp_table_as schemas temporary_tables"


class Features(SuiteRequirements):
    def get_order_by_collation(self, config):
        return "NOCASE"


def _define(names, rule):
    for name in names.split():
        setattr(Features, name, property(lambda self: rule()))


_define(SQLITE_HAS, exclusions.open)
_define(SQLITE_LACKS, exclusions.closed)
_define(A_NODE_LACKS, lambda: exclusions.only_on("sqlite+pysqlite"))
