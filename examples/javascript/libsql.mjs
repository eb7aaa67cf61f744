// A batch, an interactive transaction and an error, with @libsql/client.
import { createClient } from "@libsql/client";

const db = createClient({
  url: process.env.SYNCLINE_URL,
  authToken: process.env.SYNCLINE_TOKEN,
  intMode: "bigint", // otherwise an integer beyond 2^53 is an error
});

// A batch is a transaction: all of it or nothing.
await db.batch(
  [
    "DROP TABLE IF EXISTS js_orders",
    "CREATE TABLE js_orders (id INTEGER PRIMARY KEY, item TEXT NOT NULL, quantity INTEGER NOT NULL)",
    { sql: "INSERT INTO js_orders (item, quantity) VALUES (?, ?)", args: ["apple", 3] },
    { sql: "INSERT INTO js_orders (item, quantity) VALUES (:item, :quantity)", args: { item: "pear", quantity: 4 } },
  ],
  "write",
);

// An interactive transaction: it sees its own writes, no other client does before the commit.
const tx = await db.transaction("write");
try {
  const { rows } = await tx.execute("SELECT sum(quantity) AS total FROM js_orders");
  await tx.execute({ sql: "INSERT INTO js_orders (item, quantity) VALUES ('all', ?)", args: [rows[0].total] });
  await tx.commit();
} finally {
  tx.close(); // undoes what was not committed
}

const { rows } = await db.execute("SELECT item, quantity FROM js_orders ORDER BY id");
for (const row of rows) console.log(`${row.item}: ${row.quantity}`);

try {
  await db.execute("INSERT INTO js_orders (id, item, quantity) VALUES (1, 'plum', 1)");
} catch (error) {
  console.log(error.code);
}
db.close();
