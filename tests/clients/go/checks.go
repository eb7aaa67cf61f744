package main

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strings"

	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"
)

var checks = []struct {
	name string
	run  func(db *sql.DB)
}{
	{"schema", schema},
	{"migration", migration},
	{"transaction", transaction},
	{"rollback", rollback},
	{"read_only", readOnly},
	{"batch", batch},
	{"blobs", blobs},
	{"integers_beyond_2_53", largeIntegers},
	{"errors", errorMessages},
	{"large_result", largeResult},
	{"reads_its_writes", readsItsWrites},
	{"the_pool_works_after_a_conflict", poolAfterConflict},
	{"the_pool_works_after_a_failed_commit", poolAfterFailedCommit},
	{"base_path", basePath},
	{"wrong_token", wrongToken},
	{"read_only_token", readOnlyToken},
	{"reconnect", reconnect},
}

// A pool or a transaction.
type session interface {
	Exec(query string, args ...any) (sql.Result, error)
	QueryRow(query string, args ...any) *sql.Row
}

// Replaces $T with a table name that no other run uses.
func expand(query string) string {
	return strings.ReplaceAll(query, "$T", strings.ReplaceAll(client, "-", "_")+"_"+where)
}

func run(db session, query string, args ...any) error {
	_, err := db.Exec(expand(query), args...)
	return err
}

func value[T any](db session, query string, args ...any) (result T) {
	succeeds(db.QueryRow(expand(query), args...).Scan(&result))
	return result
}

func insert(db session, name string) error {
	return run(db, "INSERT INTO $T (name) VALUES (?)", name)
}

func count(db session, name string) int {
	return value[int](db, "SELECT count(*) FROM $T WHERE name = ?", name)
}

func schema(db *sql.DB) {
	succeeds(run(db, "CREATE TABLE `$T` (`id` integer PRIMARY KEY, `name` text, `body` blob)"))
	succeeds(run(db, `CREATE TABLE $T_child (id INTEGER PRIMARY KEY,
		parent INTEGER REFERENCES $T (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED)`))
	equal(value[int](db, "SELECT count(*) FROM sqlite_master WHERE name IN ('$T', '$T_child')"), 2)
}

// GORM rebuilds a table to make a column NOT NULL.
func migration(db *sql.DB) {
	succeeds(run(db, "INSERT INTO $T (id, name) VALUES (1, 'ada')"))
	succeeds(run(db, "INSERT INTO $T_child (parent) VALUES (1)"))
	type Person struct {
		ID   int64
		Name string `gorm:"not null;default:nobody"`
		Body []byte
	}
	orm := must(gorm.Open(sqlite.New(sqlite.Config{Conn: db}), &gorm.Config{Logger: logger.Discard}))
	succeeds(orm.Table(expand("$T")).AutoMigrate(&Person{}))
	fails(run(db, "INSERT INTO $T (name) VALUES (NULL)"), "NOT NULL")
	equal(count(db, "ada"), 1)
	equal(value[int](db, "SELECT count(*) FROM $T_child"), 1)
}

func transaction(db *sql.DB) {
	tx := must(db.Begin())
	succeeds(insert(tx, "kept"))
	equal(count(tx, "kept"), 1)
	succeeds(tx.Commit())
	equal(count(db, "kept"), 1)
}

func rollback(db *sql.DB) {
	tx := must(db.Begin())
	succeeds(insert(tx, "undone"))
	equal(count(db, "undone"), 0)
	succeeds(tx.Rollback())
	equal(count(db, "undone"), 0)
}

func readOnly(db *sql.DB) {
	tx, err := db.BeginTx(context.Background(), &sql.TxOptions{ReadOnly: true})
	if !overWebSocket() {
		fails(err, "not supported")
		panic(unsupported("the client refuses TxOptions"))
	}
	succeeds(err)
	succeeds(insert(tx, "read-only"))
	succeeds(tx.Rollback())
	panic(unsupported("the client ignores TxOptions"))
}

func batch(db *sql.DB) {
	err := run(db, "INSERT INTO $T (name) VALUES (?); INSERT INTO $T (name) VALUES (?)", "batch", "batch")
	if overWebSocket() {
		fails(err, "statement")
		panic(unsupported("the client sends a script as one statement"))
	}
	succeeds(err)
	equal(count(db, "batch"), 2)
}

func roundTrip(db *sql.DB, bodies ...any) {
	for _, body := range bodies {
		id := must(must(db.Exec(expand("INSERT INTO $T (name, body) VALUES ('value', ?)"), body)).LastInsertId())
		equal(value[any](db, "SELECT body FROM $T WHERE id = ?", id), body)
	}
}

func blobs(db *sql.DB) {
	roundTrip(db, bytes.Repeat([]byte{0, 255, 31, 128}, 25_000), []byte{1}, []byte{}, "κόσμε 🌍", "", 1.5, nil)
}

func largeIntegers(db *sql.DB) {
	roundTrip(db, int64(1<<53+1), int64(math.MaxInt64), int64(math.MinInt64))
}

func errorMessages(db *sql.DB) {
	fails(run(db, "INSERT INTO $T (id, name) VALUES (1, 'twice')"), "UNIQUE constraint failed")
	fails(run(db, "SELECT * FROM no_such_table"), "no such table")
	panic(unsupported("the client keeps only the message"))
}

func largeResult(db *sql.DB) {
	rows := must(db.Query("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 9000) SELECT i FROM n"))
	seen := 0
	for rows.Next() {
		var number int
		succeeds(rows.Scan(&number))
		seen++
		equal(number, seen)
	}
	succeeds(rows.Err())
	equal(seen, 9000)
}

func readsItsWrites(db *sql.DB) {
	for number := range 10 {
		name := fmt.Sprint("own ", number)
		succeeds(insert(db, name))
		equal(count(db, name), 1)
	}
}

// database/sql sends no ROLLBACK after a failed COMMIT, and gives the connection to the next statement.
func poolAfterConflict(other *sql.DB) {
	db := connect(nodeURL, "")
	tx := must(db.Begin())
	equal(count(tx, "contended"), 0)
	if where == "concurrent" {
		succeeds(insert(tx, "contended"))
		succeeds(insert(other, "contended"))
		fails(tx.Commit(), "SQLITE_BUSY_SNAPSHOT")
	} else {
		succeeds(insert(other, "contended"))
		fails(insert(tx, "contended"), "SQLITE_BUSY_SNAPSHOT")
		succeeds(tx.Rollback())
	}
	succeeds(insert(db, "contended"))
	equal(count(other, "contended"), 2)
}

// SQLite keeps this transaction open, so the pool's next write would succeed and never commit.
func poolAfterFailedCommit(other *sql.DB) {
	db := connect(nodeURL, "")
	tx := must(db.Begin())
	succeeds(run(tx, "INSERT INTO $T_child (parent) VALUES (-1)"))
	fails(tx.Commit(), "FOREIGN KEY")
	succeeds(insert(db, "next"))
	equal(count(other, "next"), 1)
}

func basePath(db *sql.DB) {
	orders := connect(nodeURL+"/orders", "")
	succeeds(run(orders, "CREATE TABLE $T_orders (id INTEGER PRIMARY KEY)"))
	equal(value[int](orders, "SELECT count(*) FROM $T_orders"), 0)
	fails(run(db, "SELECT * FROM $T_orders"), "no such table")
}

func wrongToken(*sql.DB) {
	fails(run(connect(nodeURL, "nonsense"), "SELECT 1"), "token")
}

func readOnlyToken(*sql.DB) {
	db := connect(nodeURL, os.Getenv("READ_TOKEN"))
	fails(insert(db, "denied"), "scope")
	equal(count(db, "denied"), 0)
}

// At a reader, the socket stays open while the writer restarts and loses the transaction.
func reconnect(db *sql.DB) {
	restarts := []string{os.Getenv("RESTART")}
	if where == "reader" {
		restarts = append(restarts, os.Getenv("RESTART_OTHER"))
	}
	for _, restart := range restarts {
		tx := must(db.Begin())
		equal(count(tx, "lost"), 0)
		succeeds(exec.Command(restart).Run())
		fails(insert(tx, "lost"), "")
		fails(insert(tx, "lost"), "")
		fails(tx.Commit(), "")
		eventually(func() { succeeds(insert(db, restart)) })
		equal(count(db, restart), 1)
		equal(count(db, "lost"), 0)
	}
}
