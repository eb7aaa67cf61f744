"""The clauses of the merge rules. The model can leave out each one."""

from enum import Enum, auto


class Clause(Enum):
    # Whole or held.
    WHOLE = auto()  # an operation that misses its row holds the transaction
    EXACT_DELETE = auto()  # a delete must find the values that its writer saw
    EXACT_TRIGGER = auto()  # so must a write that fired a trigger, if a sum changes
    MOVED = auto()  # a row that changed its key does not count as deleted
    JOIN_WITHOUT_TRIGGER = auto()  # an insert that fired a trigger joins no row
    JOIN_WITHOUT_SUM = auto()  # nor does an equal insert, if an older row's sum changes
    UNIQUE = auto()  # UNIQUE holds at the transaction's place
    FOREIGN_KEY = auto()  # references hold at the transaction's end

    # A write reaches only the row that its writer saw.
    SAME_ROW = auto()  # its writer saw the insertion
    PENDING = auto()  # "own" means shown by the writer's tables, not "has the writer's name"
    SAME_PARENT = auto()  # the writer of a reference saw the parent's insertion
    UNIQUE_MARKS = auto()  # a UNIQUE value that a foreign key refers to is marked like a key
    REFERRED = auto()  # a key with an unseen reference does not pass to another row
    UNLINK_HELD = auto()  # nor does a key whose reference a held own transaction removed

    # What builds on a held transaction is held.
    HELD_ROW = auto()  # a write or reference to a row that it inserted or gave a key
    HELD_TABLE = auto()  # a write to a table that it altered
    HELD_PARENT_TABLE = auto()  # a reference to such a table

    # Schema steps conflict, too.
    DIGEST = auto()  # a step that drops must find the rows that its writer saw
    DROPPED_COLUMN = auto()  # a value for a column that was dropped unseen is held
    DROPPED_TABLE = auto()  # so is a write to a table that was dropped or renamed unseen
    RENAME_HISTORY = auto()  # a rename must find no table altered unseen
    RENAMED_ROW = auto()  # a write on top of an unconfirmed rename must find its values
    RENAMED_PARENT = auto()  # a reference needs a confirmed, seen rename of the parent table
    RENAMED_PASSING = auto()  # so does passing a key
    REBUILD_BORN = auto()  # rows that a rebuild adds or changes are other rows
    REBUILD_MOVED = auto()  # rows that it removes may live on under another key
    REBUILD_PASSES = auto()  # the key of a row that it changes passes to another row
    REBUILD_COLUMN = auto()  # a column that it changes in any row counts as dropped
    REBUILD_TABLE = auto()  # if it keeps no row, the table counts as dropped

    # A transaction is late if its `seen` is behind the horizon or is not this stream's.
    SAME_STREAM = auto()  # `seen` is checked by its digest, unless it is behind the horizon
    LATE_ROW = auto()  # a late write must find the values that its writer saw
    LATE_PARENT = auto()  # it refers only to its writer's own new rows
    LATE_PASSING = auto()  # it passes no key of a table that a foreign key refers to
    LATE_SCHEMA = auto()  # it must find its table with the history that its writer saw
    LATE_VERSIONS = auto()  # it has seen only the versions that its pending transactions wrote

    # Columns and clocks.
    RISING_TIME = auto()  # a writer's times rise above what it has merged
    CLAMP = auto()  # a time far ahead of the record's arrival counts as the arrival
    CLAMP_ABOVE_NEWEST = auto()  # but as later than every earlier stamp
    CLAMP_IN_DIGEST = auto()  # the stream's digest covers such an arrival
    TOGETHER = auto()  # a change to one column of a group writes them all
    VERSIONS_LIST = auto()  # a value that loses to an unseen one is listed
    VERSIONS_CLEAR = auto()  # a write clears the versions that its writer saw
    VERSIONS_UNSEEN = auto()  # and keeps the others
    VERSIONS_PENDING = auto()  # PENDING, for versions
    VERSIONS_DELETE = auto()  # removing a row with an unseen version is held
    VERSIONS_MOVE = auto()  # versions follow their row to another key


Clauses = frozenset[Clause]
ALL_CLAUSES: Clauses = frozenset(Clause)
