# shellcheck shell=bash
# The shop of docs/setups/conflicts.md after an outage: five transactions from Paris are held.

# shellcheck source=/dev/null
. "$REPOSITORY/tests/manual/setups/queue-sites.sh"

start_writers || return
syncline shell "$BERLIN" <"$REPOSITORY/examples/python/resolver.sql" || return
until syncline shell "$PARIS" -c "SELECT email FROM users" | grep -q ada; do sleep 0.1; done
await_writers '.equal and (.others | length == 1)'

# Berlin keeps the queue, because its last transaction renames a table. It adds a column in the way that Django does.
signal_node TERM paris
syncline shell "$BERLIN" <<'SQL' || return
UPDATE items SET stock = stock - 3, top_bid = 60, note = 'dented', state = 'recalled';
BEGIN; INSERT INTO orders VALUES (10, 1, 'lamp', 1); INSERT INTO statistics VALUES ('monday', 1); COMMIT;
INSERT INTO users VALUES (2, 'sam@example.com', NULL);
BEGIN;
CREATE TABLE new_reviews (id INTEGER PRIMARY KEY, text TEXT, likes INTEGER NOT NULL);
INSERT INTO new_reviews SELECT id, text, 0 FROM reviews;
DROP TABLE reviews;
ALTER TABLE new_reviews RENAME TO reviews;
COMMIT;
SQL

signal_node TERM queue
start_node paris || return
syncline shell "$PARIS" <<'SQL' || return
UPDATE items SET stock = stock - 2, top_bid = 50, note = 'no bulb', state = 'on sale';
BEGIN; INSERT INTO orders VALUES (20, 1, 'desk', 0); INSERT INTO statistics VALUES ('monday', 1); COMMIT;
UPDATE orders SET paid = 1 WHERE id = 20;
INSERT INTO users VALUES (3, 'sam@example.com', '555-0100');
INSERT INTO orders VALUES (21, 3, 'chair', 1);
INSERT INTO reviews VALUES (1, 'bright');
SQL

start_node queue || return
until curl -s "$ADMIN/v1/databases/main/held" | jq -e '.held | length == 5'; do sleep 0.1; done
await_writers .equal

# Usage: held_id N. Prints the id of the Nth held entry.
held_id() {
    syncline held list "$ADMIN" | awk -v line=$(($1 + 1)) 'NR == line {print $1}'
}
