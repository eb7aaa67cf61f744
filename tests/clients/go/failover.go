package main

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// Prints the lines of tests/applications/ledger.py. The pool has one connection, so the program makes progress after a
// failover only if that connection recovers or is closed.
func writeUntilStopped(db *sql.DB) {
	db.SetMaxOpenConns(1)
	for number := 0; ; number++ {
		key := fmt.Sprintf("%d-%d", os.Getpid(), number)
		fmt.Println("attempt", key)
		outcome, err := placeOrder(db, key)
		if outcome != unknown {
			fmt.Println(outcome, key)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, key, err)
		}
		// The connection must also work outside a transaction, before another BEGIN could revive it.
		eventually(func() { succeeds(run(db, "INSERT OR IGNORE INTO visits VALUES (?)", key)) })
	}
}

const (
	acknowledged = "acknowledged"
	failed       = "failed"
	unknown      = "unknown"
)

func placeOrder(db *sql.DB, key string) (outcome string, err error) {
	tx, err := db.Begin()
	if err != nil {
		return failed, err
	}
	defer tx.Rollback()
	var number int
	err = tx.QueryRow("UPDATE counter SET value = value + 1 RETURNING value").Scan(&number)
	// The leader should die inside a transaction.
	time.Sleep(20 * time.Millisecond)
	// These statements run even after an error, and must not commit by themselves.
	err = errors.Join(err, run(tx, "INSERT INTO orders VALUES (?, ?)", key, number))
	err = errors.Join(err, run(tx, "INSERT INTO lines VALUES (?)", key))
	if err != nil {
		return failed, err
	}
	err = tx.Commit()
	switch {
	case err == nil:
		return acknowledged, nil
	case strings.Contains(err.Error(), "SQLITE_BUSY_SNAPSHOT"):
		return failed, err
	default:
		return unknown, err
	}
}
