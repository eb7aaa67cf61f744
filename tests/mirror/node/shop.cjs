// A shop on better-sqlite3, in the file that DATABASE names: node shop.cjs RELEASE
// Each of the releases 1 to 3 migrates the schema, and then takes orders.
const { setTimeout: pause } = require("node:timers/promises");
const Database = require("better-sqlite3");

const MIGRATIONS = [
  `CREATE TABLE products (sku TEXT PRIMARY KEY, name TEXT NOT NULL, stock INTEGER NOT NULL, photo BLOB) STRICT;
   CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, details TEXT, fax TEXT, at DEFAULT CURRENT_TIMESTAMP);
   CREATE TABLE lines (
     order_id INTEGER REFERENCES orders ON DELETE CASCADE, sku TEXT REFERENCES products, price REAL,
     PRIMARY KEY (order_id, sku)) WITHOUT ROWID;
   CREATE TRIGGER selling AFTER INSERT ON lines BEGIN UPDATE products SET stock = stock - 1 WHERE sku = new.sku; END`,
  `ALTER TABLE orders ADD COLUMN city TEXT AS (details ->> 'city');
   CREATE INDEX by_city ON orders (city);
   CREATE VIRTUAL TABLE search USING fts5 (name, content = products);
   INSERT INTO search (search) VALUES ('rebuild');
   CREATE TRIGGER indexing AFTER INSERT ON products
     BEGIN INSERT INTO search (rowid, name) VALUES (new.rowid, new.name); END`,
  `ALTER TABLE orders DROP COLUMN fax;
   ALTER TABLE orders RENAME COLUMN at TO placed_at;
   CREATE VIEW revenue AS SELECT sku, sum(price) FROM lines GROUP BY sku`,
];

async function main(release) {
  const db = new Database(process.env.DATABASE);
  db.pragma("journal_mode = WAL");
  db.transaction(() => {
    db.exec(MIGRATIONS[release - 1]);
    db.pragma(`user_version = ${release}`);
  })();

  const addProduct = db.prepare("INSERT INTO products VALUES (?, ?, 100, randomblob(?))");
  for (let number = 0; number < 20; number++) {
    addProduct.run(`${release}-${number}`, `lamp r${release}n${number}`, number * 500);
  }

  const addOrder = db.prepare("INSERT INTO orders (details) VALUES (?)");
  const addLine = db.prepare("INSERT INTO lines VALUES (?, ?, ?)");
  const order = db.transaction((number) => {
    const { lastInsertRowid } = addOrder.run(JSON.stringify({ city: `city ${number % 7}` }));
    addLine.run(lastInsertRowid, `${release}-${number % 20}`, number / 4);
  });
  for (let number = 0; number < 200; number++) {
    order(number);
    await pause(1);
  }

  db.exec("DELETE FROM orders WHERE id % 10 = 0; VACUUM; PRAGMA optimize");
  db.close();
}

main(Number(process.argv[2]));
