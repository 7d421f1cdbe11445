// sql.go 'DRIVER [prepared]' STATEMENT...: for test/t/323_results_drivers.pl.
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"

	_ "github.com/jackc/pgx/v4/stdlib"
	_ "github.com/lib/pq"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func show(rows *sql.Rows, err error) {
	check(err)
	columns, err := rows.Columns()
	check(err)
	values := make([]any, len(columns))
	targets := make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	for rows.Next() {
		check(rows.Scan(targets...))
		fmt.Println(columns, values)
	}
	check(rows.Err())
}

func main() {
	driver, mode, _ := strings.Cut(os.Args[1], " ")
	db, err := sql.Open(driver, "sslmode=disable")
	check(err)
	for _, text := range os.Args[2:] {
		query := func(parameters ...any) (*sql.Rows, error) { return db.Query(text, parameters...) }
		if mode == "prepared" {
			statement, err := db.Prepare(text)
			check(err)
			query = statement.Query
		}
		for run := 1; run <= 12; run++ {
			show(query(run % 3))
		}
	}
}
