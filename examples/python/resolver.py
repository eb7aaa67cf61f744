"""Resolves a conflict of a multi-master database: one person has signed up at two sites.

The resolver merges the second account into the first, and moves its orders there. Any other entry stays held.
Create the tables of resolver.sql, and give this program a writer's admin address:

    python3 resolver.py http://127.0.0.1:8079/main

Merge accounts only by something that proves ownership, such as a verified email address. Two people can choose the
same user name.
"""

import sys
from collections.abc import Iterator

import syncline
from syncline.held import Entry

# This table is the resolver's only state, and commits with each decision.
REMEMBER = "INSERT INTO merged_users VALUES (:id, :winner)"
FILL_IN = "UPDATE users SET phone = coalesce(phone, :phone) WHERE id = :winner"
# If the order's user was not merged, NOT NULL fails, and the order stays held.
MOVE_ORDER = "INSERT INTO orders VALUES (:id, (SELECT user FROM merged_users WHERE id = :user), :item, :paid)"


def statements(entry: Entry) -> Iterator[tuple[str, dict[str, object]]]:
    """Yields the statements to commit in place of the entry. Raises LookupError for a change that has no rule."""
    for change in entry.changes:
        row = change.new or {}
        match change.operation, change.table, change.clashes:
            case "insert", "users", [clash] if clash.columns == ["email"]:
                values = {**row, "winner": clash.row["id"]}
                yield REMEMBER, values
                yield FILL_IN, values
            case "insert", "orders", []:
                yield MOVE_ORDER, row
            case _:
                raise LookupError(f"no rule for this {change.operation} in {change.table}")


def main(url: str) -> None:
    held = syncline.HeldTransactions(url)
    for entry in held.watch():
        try:
            held.resolve(entry.id, statements(entry))
            print("resolved", entry.id, flush=True)
        except (LookupError, syncline.Error) as error:
            print("skipped", entry.id, error, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
