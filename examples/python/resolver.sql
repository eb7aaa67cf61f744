-- The shop of docs/setups/conflicts.md. resolver.py writes to users, merged_users and orders.
CREATE TABLE items (name TEXT PRIMARY KEY NOT NULL, stock INTEGER, top_bid INTEGER, note TEXT, state TEXT, price INTEGER);
CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE, phone TEXT);
CREATE TABLE merged_users (id INTEGER PRIMARY KEY, user INTEGER NOT NULL REFERENCES users);
CREATE TABLE orders (id INTEGER PRIMARY KEY, user INTEGER NOT NULL REFERENCES users, item TEXT, paid INTEGER);
CREATE TABLE statistics (day TEXT PRIMARY KEY NOT NULL, orders INTEGER);
CREATE TABLE reviews (id INTEGER PRIMARY KEY, text TEXT);
INSERT INTO items VALUES ('lamp', 10, 0, NULL, 'new', 40);
INSERT INTO users VALUES (1, 'ada@example.com', NULL);
