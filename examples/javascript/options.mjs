// Sets the read consistency with a header, and the acknowledgement level with SQL.
import { createClient } from "@libsql/client";

const db = createClient({
  url: process.env.SYNCLINE_URL,
  authToken: process.env.SYNCLINE_TOKEN,
  fetch: (request) => {
    request.headers.set("Syncline-Read", "linearizable"); // ask the writer, wherever this runs
    return fetch(request);
  },
});
console.log((await db.execute("SELECT 1 + 1 AS two")).rows[0].two);

const tx = await db.transaction("write");
await tx.execute("SELECT syncline_acknowledge('disk')"); // this transaction's commit waits for the disk
await tx.execute("CREATE TABLE IF NOT EXISTS js_options (a)");
await tx.commit();
db.close();
