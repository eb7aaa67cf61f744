// Retries a transaction with each client. Copy the function `retrying`.
//
// Each transaction adds 1 to a counter of 100. During its first attempt, another connection adds 10.
// The database needs `transactions = "concurrent"`. Run `npx prisma generate` first.
import { createClient } from "@libsql/client";
import { LibsqlDialect } from "@libsql/kysely-libsql";
import { PrismaLibSql } from "@prisma/adapter-libsql";
import { connect } from "@tursodatabase/serverless";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/libsql";
import { Kysely } from "kysely";
import generated from "./generated/index.js";

async function retrying(transaction) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await transaction();
    } catch (error) {
      const isConflict = `${error} ${error.cause}`.includes("SQLITE_BUSY_SNAPSHOT");
      if (!isConflict || attempt === 20) throw error;
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 5 * attempt));
    }
  }
}

const connection = { url: process.env.SYNCLINE_URL, authToken: process.env.SYNCLINE_TOKEN };
const libsql = createClient(connection);
const orm = drizzle({ connection });
const kysely = new Kysely({ dialect: new LibsqlDialect(connection) });
const prisma = new generated.PrismaClient({ adapter: new PrismaLibSql(connection) });
const serverless = connect(connection);

const increments = {
  async "@libsql/client"(think) {
    const tx = await libsql.transaction("write");
    try {
      const { n } = (await tx.execute("SELECT n FROM counter")).rows[0];
      await think();
      await tx.execute({ sql: "UPDATE counter SET n = ?", args: [n + 1] });
      await tx.commit();
    } finally {
      tx.close();
    }
  },
  Drizzle: (think) =>
    orm.transaction(async (tx) => {
      const [{ n }] = await tx.all(sql`SELECT n FROM counter`);
      await think();
      await tx.run(sql`UPDATE counter SET n = ${n + 1}`);
    }),
  Kysely: (think) =>
    kysely.transaction().execute(async (tx) => {
      const { n } = await tx.selectFrom("counter").select("n").executeTakeFirstOrThrow();
      await think();
      await tx.updateTable("counter").set({ n: n + 1 }).execute();
    }),
  Prisma: (think) =>
    prisma.$transaction(async (tx) => {
      const [{ n }] = await tx.$queryRaw`SELECT n FROM counter`;
      await think();
      await tx.$executeRaw`UPDATE counter SET n = ${Number(n) + 1}`;
    }),
  "@tursodatabase/serverless": serverless.transactionAsync(async (tx, think) => {
    const { n } = await tx.get("SELECT n FROM counter");
    await think();
    await tx.run("UPDATE counter SET n = ?", [n + 1]);
  }),
};

for (const [name, increment] of Object.entries(increments)) {
  await libsql.batch(["DROP TABLE IF EXISTS counter", "CREATE TABLE counter (n INTEGER)", "INSERT INTO counter VALUES (100)"]);
  let attempts = 0;
  await retrying(() => increment(() => ++attempts === 1 && libsql.execute("UPDATE counter SET n = n + 10")));
  console.log(`${name}: ${attempts} attempts, ${(await libsql.execute("SELECT n FROM counter")).rows[0].n}`);
}
await Promise.all([libsql.close(), kysely.destroy(), prisma.$disconnect(), serverless.close()]);
