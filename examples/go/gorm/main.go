// Migrates a schema with GORM. The second AutoMigrate rebuilds a table, and the rows that refer to it are kept.
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/tursodatabase/libsql-client-go/libsql"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"
)

type Team struct {
	ID        int64
	Name      string
	CreatedAt time.Time
	Players   []Player `gorm:"constraint:OnDelete:CASCADE"`
}

type Player struct {
	ID     int64
	TeamID int64
	Name   string
}

// The next version of Team has a default name.
type TeamV2 struct {
	ID        int64
	Name      string `gorm:"not null;default:unnamed"`
	CreatedAt time.Time
}

func main() {
	var options []libsql.Option
	if token := os.Getenv("SYNCLINE_TOKEN"); token != "" {
		options = append(options, libsql.WithAuthToken(token))
	}
	connector, err := libsql.NewConnector(os.Getenv("SYNCLINE_URL"), options...)
	check(err)
	db, err := gorm.Open(sqlite.New(sqlite.Config{Conn: sql.OpenDB(connector)}), &gorm.Config{Logger: logger.Discard})
	check(err)

	check(db.AutoMigrate(&Team{}, &Player{}))
	check(db.Create(&Team{Name: "Owls", Players: []Player{{Name: "Ada"}, {Name: "Grace"}}}).Error)

	check(db.Table("teams").AutoMigrate(&TeamV2{}))

	var team Team
	check(db.Preload("Players").Last(&team).Error)
	fmt.Printf("%s: %d players\n", team.Name, len(team.Players))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
