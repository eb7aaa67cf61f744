// Migrates a database through database/sql and Go's libSQL client.
//
//	migrate goose URL VERSION FOLDER   applies the migrations in FOLDER up to VERSION
//	migrate river URL VERSION          applies River's own migrations up to VERSION, or all of them for 0
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/pressly/goose/v3"
	"github.com/riverqueue/river/riverdriver/riversqlite"
	"github.com/riverqueue/river/rivermigrate"
	_ "github.com/tursodatabase/libsql-client-go/libsql"
)

func main() {
	tool, url := os.Args[1], os.Args[2]
	version, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	switch tool {
	case "goose":
		err = migrateGoose(url, version, os.Args[4])
	case "river":
		err = migrateRiver(url, version)
	default:
		log.Fatal("no tool ", tool)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// Makes the same calls as `goose turso URL up-to VERSION`, whose command would need the drivers of ten databases.
func migrateGoose(url string, version int, folder string) error {
	db, err := goose.OpenDBWithDriver("turso", url)
	if err != nil {
		return err
	}
	defer db.Close()
	return goose.UpTo(db, folder, int64(version))
}

func migrateRiver(url string, version int) error {
	db, err := sql.Open("libsql", url)
	if err != nil {
		return err
	}
	defer db.Close()
	migrator, err := rivermigrate.New(riversqlite.New(db), nil)
	if err != nil {
		return err
	}
	ctx := context.Background()
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, &rivermigrate.MigrateOpts{TargetVersion: version})
	if err != nil || version != 0 {
		return err
	}
	result, err := migrator.Validate(ctx, nil)
	if err == nil && !result.OK {
		return errors.New(strings.Join(result.Messages, "; "))
	}
	return err
}
