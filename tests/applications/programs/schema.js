// The schema that drizzle-kit pushes.
import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";

export const authors = sqliteTable("authors", {
  id: integer().primaryKey(),
  name: text().default(process.env.DEFAULT_NAME),
});

export const books = sqliteTable("books", {
  id: integer().primaryKey(),
  author: integer().references(() => authors.id, { onDelete: "cascade" }),
});
