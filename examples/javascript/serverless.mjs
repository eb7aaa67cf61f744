// A transaction and a streamed result, with @tursodatabase/serverless.
import { connect } from "@tursodatabase/serverless";

const db = connect({ url: process.env.SYNCLINE_URL, authToken: process.env.SYNCLINE_TOKEN });
await db.exec("DROP TABLE IF EXISTS serverless_log; CREATE TABLE serverless_log (line TEXT)");
const add = db.transactionAsync(async (tx, lines) => {
  for (const line of lines) await tx.run("INSERT INTO serverless_log VALUES (?)", [line]);
});
await add(["first", "second"]);
for await (const row of db.iterate("SELECT rowid, line FROM serverless_log")) console.log(row.line);
await db.close();
