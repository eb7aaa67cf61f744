// A migration, a transaction and a query, with Prisma. Run `npx prisma generate` first.
import { PrismaLibSql } from "@prisma/adapter-libsql";
import generated from "./generated/index.js";

const factory = new PrismaLibSql({
  url: process.env.SYNCLINE_URL,
  authToken: process.env.SYNCLINE_TOKEN,
  intMode: "bigint", // for BigInt fields beyond 2^53
});
const migrations = await factory.connect();
await migrations.executeScript(`
  DROP TABLE IF EXISTS "Visitor";
  CREATE TABLE "Visitor" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "name" TEXT NOT NULL, "visits" INTEGER NOT NULL DEFAULT 0);
  CREATE UNIQUE INDEX "Visitor_name_key" ON "Visitor"("name");
`);
await migrations.dispose();

const prisma = new generated.PrismaClient({ adapter: factory });
await prisma.visitor.create({ data: { name: "ada" } });
await prisma.$transaction(async (tx) => {
  await tx.visitor.update({ where: { name: "ada" }, data: { visits: { increment: 1 } } });
});
console.log(await prisma.visitor.findMany());
await prisma.$disconnect();
