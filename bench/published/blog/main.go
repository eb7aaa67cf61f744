// A blog on SQLite or PostgreSQL, which knows nothing of Syncline.
//
//	blog DATABASE fill ARTICLES   creates the tables, with about 1 KB for each article
//	blog DATABASE serve PORT
//
// DATABASE is a file or a postgres:// URL. Both get the same prepared statements.
package main

import (
	"bytes"
	"crypto/rand"
	"database/sql"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"
)

const (
	connections    = 16
	queriesPerPage = 20
	pagesPerWrite  = 10
)

type blog struct {
	articles              int64
	pages                 atomic.Int64
	latest, title, insert *sql.Stmt
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func isPostgres(database string) bool { return strings.HasPrefix(database, "postgres://") }

// open returns the pools for reading and for writing.
func open(database string) (readers, writers *sql.DB) {
	pool := func(driver, source string, size int) *sql.DB {
		db := must(sql.Open(driver, source))
		db.SetMaxOpenConns(size)
		db.SetMaxIdleConns(size)
		return db
	}
	if isPostgres(database) {
		db := pool("pgx", database, connections)
		return db, db
	}
	// SQLite has one write lock. Writers queue for one connection, instead of sleeping in the busy handler.
	source := database + "?_journal_mode=WAL&_synchronous=NORMAL&_busy_timeout=60000"
	return pool("sqlite3", source, connections), pool("sqlite3", source, 1)
}

func fill(db *sql.DB, key string, articles int) {
	tx := must(db.Begin())
	must(tx.Exec("CREATE TABLE articles (id " + key + ", title TEXT NOT NULL, body TEXT NOT NULL)"))
	must(tx.Exec("CREATE TABLE visits (id " + key + ", article BIGINT NOT NULL)"))
	insert := must(tx.Prepare("INSERT INTO articles (title, body) VALUES ($1, $2)"))
	body := make([]byte, 480)
	for number := range articles {
		rand.Read(body)
		must(insert.Exec(fmt.Sprint("Article ", number), fmt.Sprintf("%x", body)))
	}
	must(tx.Exec("ANALYZE"))
	must(0, tx.Commit())
}

// page lists some articles, and then loads each with a query of its own. Every tenth page also records a visit.
func (b *blog) page(out *bytes.Buffer) error {
	number := b.pages.Add(1)
	first := number * 7919 % (b.articles - queriesPerPage)
	ids, err := b.list(first)
	if err != nil {
		return err
	}
	for _, id := range ids {
		var title string
		if err := b.title.QueryRow(id).Scan(&title); err != nil {
			return err
		}
		fmt.Fprintf(out, "<li><a href=\"/articles/%d\">%s</a></li>\n", id, title)
	}
	if number%pagesPerWrite == 0 {
		_, err = b.insert.Exec(first)
	}
	return err
}

func (b *blog) list(after int64) ([]int64, error) {
	rows, err := b.latest.Query(after)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var ids []int64
	for rows.Next() {
		var id int64
		if err := rows.Scan(&id); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, rows.Err()
}

func (b *blog) visit(*bytes.Buffer) error {
	_, err := b.insert.Exec(1)
	return err
}

func hello(out *bytes.Buffer) error {
	_, err := out.WriteString("Hello\n")
	return err
}

func handle(pattern string, render func(*bytes.Buffer) error) {
	http.HandleFunc(pattern, func(response http.ResponseWriter, _ *http.Request) {
		var out bytes.Buffer
		if err := render(&out); err != nil {
			http.Error(response, err.Error(), http.StatusInternalServerError)
			return
		}
		response.Write(out.Bytes())
	})
}

func serve(readers, writers *sql.DB, port string) {
	list := fmt.Sprint("SELECT id FROM articles WHERE id > $1 ORDER BY id LIMIT ", queriesPerPage-1)
	b := &blog{
		latest: must(readers.Prepare(list)),
		title:  must(readers.Prepare("SELECT title FROM articles WHERE id = $1")),
		insert: must(writers.Prepare("INSERT INTO visits (article) VALUES ($1)")),
	}
	must(0, readers.QueryRow("SELECT max(id) FROM articles").Scan(&b.articles))
	handle("GET /hello", hello)
	handle("GET /page", b.page)
	handle("POST /visit", b.visit)
	log.Fatal(http.ListenAndServe("127.0.0.1:"+port, nil))
}

func main() {
	if len(os.Args) != 4 || os.Args[2] != "fill" && os.Args[2] != "serve" {
		log.Fatal("usage: blog DATABASE fill ARTICLES | blog DATABASE serve PORT")
	}
	database, action, argument := os.Args[1], os.Args[2], os.Args[3]
	readers, writers := open(database)
	defer writers.Close()
	if action == "serve" {
		serve(readers, writers, argument)
	}
	key := "INTEGER PRIMARY KEY"
	if isPostgres(database) {
		key = "BIGSERIAL PRIMARY KEY"
	}
	fill(writers, key, must(strconv.Atoi(argument)))
}
