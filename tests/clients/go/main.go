// Checks Go's libSQL client through database/sql.
//
//	suite CLIENT WHERE URL        runs the checks, in the environment that tests/clients/run sets
//	suite CLIENT writers URL...   inserts rows with generated keys at each of many writers
//	suite CLIENT failover URL     writes until it is stopped, for tests/applications
//
// The URLs are HTTP URLs. A CLIENT whose name ends in "-ws" connects over WebSocket.
package main

import (
	"database/sql"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tursodatabase/libsql-client-go/libsql"
)

var client, where, nodeURL string

func main() {
	client, where, nodeURL = os.Args[1], os.Args[2], os.Args[3]
	switch where {
	case "writers":
		insertAtEach(os.Args[3:])
	case "failover":
		writeUntilStopped(connect(nodeURL, ""))
	default:
		if !runChecks() {
			os.Exit(1)
		}
	}
}

func insertAtEach(urls []string) {
	for writer, url := range urls {
		db := connect(url, "")
		for row := range 5 {
			must(db.Exec("INSERT INTO prisma_person (name) VALUES (?)", fmt.Sprint(client, " ", writer, row)))
		}
	}
}

func runChecks() bool {
	only := strings.Fields(os.Getenv("ONLY"))
	db := connect(nodeURL, os.Getenv("TOKEN"))
	passed := true
	for _, check := range checks {
		isDefault := len(only) == 0 && !strings.HasSuffix(check.name, "_token")
		if !isDefault && !slices.Contains(only, check.name) {
			continue
		}
		switch problem := attempt(func() { check.run(db) }).(type) {
		case nil:
			fmt.Println("ok  ", client, where, check.name)
		case unsupported:
			fmt.Println("none", client, where, check.name+":", problem)
		default:
			fmt.Println("FAIL", client, where, check.name+":", problem)
			passed = false
		}
	}
	return passed
}

// A check panics with this reason if the client lacks the feature.
type unsupported string

func attempt(run func()) (problem any) {
	defer func() { problem = recover() }()
	run()
	return nil
}

func eventually(run func()) {
	deadline := time.Now().Add(time.Minute)
	for problem := attempt(run); problem != nil; problem = attempt(run) {
		if time.Now().After(deadline) {
			panic(problem)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func overWebSocket() bool {
	return strings.HasSuffix(client, "-ws")
}

func connect(url, token string) *sql.DB {
	if overWebSocket() {
		url = strings.Replace(url, "http", "ws", 1)
	}
	var options []libsql.Option
	if token != "" {
		options = append(options, libsql.WithAuthToken(token))
	}
	return sql.OpenDB(must(libsql.NewConnector(url, options...)))
}

func succeeds(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	succeeds(err)
	return value
}

func fails(err error, message string) {
	if err == nil || !strings.Contains(err.Error(), message) {
		panic(fmt.Sprintf("expected an error with %q, got %v", message, err))
	}
}

func equal(actual, expected any) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("expected %v, got %v", expected, actual))
	}
}
