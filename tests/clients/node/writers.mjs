// Inserts five rows with generated keys at each of many writers: node writers.mjs CLIENT URL...

const [client, ...urls] = process.argv.slice(2);
const INSERT = "INSERT INTO prisma_person (name) VALUES (?)";

async function libsql(url) {
  const db = (await import("@libsql/client")).createClient({ url });
  return (name) => db.execute(INSERT, [name]);
}

const inserters = {
  "libsql-js-http": libsql,
  "libsql-js-ws": (url) => libsql(url.replace("http", "ws")),
  async drizzle(url) {
    const { integer, sqliteTable, text } = await import("drizzle-orm/sqlite-core");
    const db = (await import("drizzle-orm/libsql")).drizzle(url);
    const people = sqliteTable("prisma_person", { id: integer().primaryKey({ autoIncrement: true }), name: text() });
    return (name) => db.transaction((tx) => tx.insert(people).values({ name }).returning());
  },
  async kysely(url) {
    const [{ Kysely }, { LibsqlDialect }] = [await import("kysely"), await import("@libsql/kysely-libsql")];
    const db = new Kysely({ dialect: new LibsqlDialect({ url }) });
    return (name) => db.insertInto("prisma_person").values({ name }).execute();
  },
  async prisma(url) {
    const [{ PrismaLibSql }, generated] = [await import("@prisma/adapter-libsql"), await import("./generated/index.js")];
    const db = new generated.default.PrismaClient({ adapter: new PrismaLibSql({ url }) });
    return (name) => db.person.create({ data: { name, things: { create: [{}] } }, select: { id: true } });
  },
  async serverless(url) {
    const db = (await import("@tursodatabase/serverless")).connect({ url });
    return (name) => db.all(INSERT, [name]);
  },
};

for (const url of urls) {
  const insert = await inserters[client](url);
  for (let n = 0; n < 5; n++) await insert(`${client} ${url} ${n}`);
}
process.exit(0);
