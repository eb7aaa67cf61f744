// Runs a transaction with database/sql, and retries it after a conflict. Copy the function transact.
//
// During the first attempt, another connection changes the row that the transaction has read.
package main

import (
	"database/sql"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/tursodatabase/libsql-client-go/libsql"
)

func main() {
	var options []libsql.Option
	if token := os.Getenv("SYNCLINE_TOKEN"); token != "" {
		options = append(options, libsql.WithAuthToken(token))
	}
	connector, err := libsql.NewConnector(os.Getenv("SYNCLINE_URL"), options...)
	check(err)
	db := sql.OpenDB(connector)
	defer db.Close()

	_, err = db.Exec("CREATE TABLE IF NOT EXISTS go_stock (item TEXT PRIMARY KEY, quantity INTEGER NOT NULL)")
	check(err)
	_, err = db.Exec("INSERT OR REPLACE INTO go_stock VALUES (?, ?)", "apple", 100)
	check(err)

	var attempts, quantity int
	check(transact(db, func(tx *sql.Tx) error {
		attempts++
		if err := tx.QueryRow("SELECT quantity FROM go_stock WHERE item = ?", "apple").Scan(&quantity); err != nil {
			return err
		}
		if attempts == 1 { // Another connection interferes.
			_, err := db.Exec("UPDATE go_stock SET quantity = quantity + 10")
			check(err)
		}
		_, err := tx.Exec("UPDATE go_stock SET quantity = ? WHERE item = ?", quantity+1, "apple")
		return err
	}))

	check(db.QueryRow("SELECT quantity FROM go_stock WHERE item = ?", "apple").Scan(&quantity))
	fmt.Printf("%d attempts, %d apples\n", attempts, quantity)
}

func transact(db *sql.DB, body func(*sql.Tx) error) error {
	for attempt := 1; ; attempt++ {
		err := transactOnce(db, body)
		if err == nil || attempt == 10 || !strings.Contains(err.Error(), "SQLITE_BUSY_SNAPSHOT") {
			return err
		}
		time.Sleep(rand.N(time.Millisecond << attempt))
	}
}

func transactOnce(db *sql.DB, body func(*sql.Tx) error) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := body(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
