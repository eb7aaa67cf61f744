// A schema, a transaction and a query, with Kysely.
import { LibsqlDialect } from "@libsql/kysely-libsql";
import { Kysely } from "kysely";

const db = new Kysely({
  dialect: new LibsqlDialect({ url: process.env.SYNCLINE_URL, authToken: process.env.SYNCLINE_TOKEN }),
});
await db.schema.dropTable("kysely_people").ifExists().execute();
await db.schema
  .createTable("kysely_people")
  .addColumn("id", "integer", (column) => column.primaryKey())
  .addColumn("name", "text", (column) => column.notNull())
  .execute();
await db.transaction().execute(async (tx) => {
  await tx.insertInto("kysely_people").values([{ name: "ada" }, { name: "grace" }]).execute();
});
console.log(await db.selectFrom("kysely_people").selectAll().orderBy("id").execute());
await db.destroy();
