package main

import (
	"bytes"
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/mattn/go-sqlite3"
)

// Limits on results. Those of commands are kept for retries, in 64 MiB altogether.
const (
	maxQueryResultBytes   = 1 << 20
	maxCommandResultBytes = 16 << 10
)

// statement is an element of a request.
type statement struct {
	SQL  string `json:"sql"`
	Args []any  `json:"args"`
}

// unsupported matches what the authorizer cannot see. A conflict clause with ROLLBACK would undo
// other commands of the transaction, and an exhausted AUTOINCREMENT looks like a full disk.
var unsupported = regexp.MustCompile(`(?i)\b(rollback|autoincrement)\b`)

// schemaTable matches the table that has page numbers, which differ between members. The authorizer
// cannot deny it, because SQLite uses it for each change of the schema.
var schemaTable = regexp.MustCompile(`(?i)\bsqlite_(master|schema)\b`)

// runStatements executes a JSON array of statements, and returns the rows of each as JSON.
func runStatements(
	ctx context.Context, conn *sqlite3.SQLiteConn, request []byte, isCommand bool,
) ([]byte, error) {
	maxResultBytes := maxQueryResultBytes
	if isCommand {
		maxResultBytes = maxCommandResultBytes
	}
	var all []statement
	d := json.NewDecoder(bytes.NewReader(request))
	d.UseNumber()
	d.DisallowUnknownFields()
	if err := d.Decode(&all); err != nil || d.More() {
		return nil, errors.Join(errors.New(`expected one array: [{"sql": "...", "args": [...]}]`), err)
	}
	results, size := make([][]json.RawMessage, len(all)), 0
	for i, s := range all {
		results[i] = []json.RawMessage{}
		args, err := s.check(isCommand)
		if err == nil {
			err = eachRow(ctx, conn, s.SQL, args, func(row []driver.Value) error {
				encoded, err := json.Marshal(row)
				if size += len(encoded); size > maxResultBytes {
					return fmt.Errorf("the result exceeds %d bytes: add a LIMIT", maxResultBytes)
				}
				results[i] = append(results[i], encoded)
				return err
			})
		}
		if err != nil {
			return nil, fmt.Errorf("statement %d: %w", i+1, err)
		}
	}
	return json.Marshal(results)
}

// check validates a statement and converts its arguments.
func (s statement) check(isCommand bool) (args []driver.NamedValue, err error) {
	sql := strings.TrimRight(s.SQL, "; \t\r\n")
	switch word := unsupported.FindString(sql); {
	case word != "":
		return nil, fmt.Errorf("%s is not supported; pass text with that word in args", word)
	case isCommand && schemaTable.MatchString(sql):
		return nil, errors.New("the schema table differs between members: read it with /query")
	case sql == "" || strings.ContainsAny(sql, ";\x00"):
		return nil, errors.New("expected exactly one statement; pass text with a semicolon in args")
	}
	for i, arg := range s.Args {
		switch v := arg.(type) {
		case json.Number:
			if arg, err = v.Int64(); err != nil {
				arg, err = v.Float64()
			}
		case []any, map[string]any:
			err = errors.New("expected a number, a string, a boolean or null")
		}
		if err != nil {
			return nil, fmt.Errorf("argument %d: %w", i+1, err)
		}
		args = append(args, driver.NamedValue{Ordinal: i + 1, Value: arg})
	}
	return args, nil
}

func eachRow(
	ctx context.Context, conn *sqlite3.SQLiteConn, sql string, args []driver.NamedValue,
	f func(row []driver.Value) error,
) error {
	rows, err := conn.QueryContext(ctx, strings.TrimRight(sql, "; \t\r\n"), args)
	if err != nil {
		return err
	}
	defer rows.Close()
	// The driver converts values by these types: 20261227 in a DATE column would become 1970.
	clear(rows.(*sqlite3.SQLiteRows).DeclTypes())
	for row := make([]driver.Value, len(rows.Columns())); ; {
		if err := rows.Next(row); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := f(row); err != nil {
			return err
		}
	}
}

// isDeterministic reports whether an error of runStatements occurs on every member.
func isDeterministic(err error) bool {
	e, fromSQLite := errors.AsType[sqlite3.Error](err)
	switch e.Code {
	case sqlite3.ErrError, sqlite3.ErrConstraint, sqlite3.ErrMismatch, sqlite3.ErrRange,
		sqlite3.ErrTooBig, sqlite3.ErrAuth, sqlite3.ErrMisuse:
		return true
	}
	return !fromSQLite
}

// guard keeps the statements of clients deterministic, and away from the host's metadata.
type guard struct {
	active bool      // a client's statement is running
	now    time.Time // of the command
}

func (g *guard) install(conn *sqlite3.SQLiteConn) {
	conn.RegisterAuthorizer(func(action int, first, second, database string) int {
		if !g.active || isAllowed(action, database) &&
			!strings.EqualFold(first, metadataTable) && !strings.EqualFold(second, metadataTable) {
			return sqlite3.SQLITE_OK
		}
		return sqlite3.SQLITE_DENY
	})
}

func isAllowed(action int, database string) bool {
	switch action {
	case sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, sqlite3.SQLITE_INSERT, sqlite3.SQLITE_UPDATE,
		sqlite3.SQLITE_DELETE, sqlite3.SQLITE_FUNCTION, sqlite3.SQLITE_ALTER_TABLE,
		sqlite3.SQLITE_DROP_TABLE, sqlite3.SQLITE_DROP_INDEX, sqlite3.SQLITE_DROP_VIEW,
		sqlite3.SQLITE_REINDEX:
		return true
	case sqlite3.SQLITE_CREATE_TABLE, sqlite3.SQLITE_CREATE_INDEX, sqlite3.SQLITE_CREATE_VIEW:
		return database == "main"
	}
	return false
}

// replaceFunctions overrides the functions that depend on the clock, on chance or on the
// connection. Unlike the authorizer, this also covers the defaults of columns.
func (g *guard) replaceFunctions(conn *sqlite3.SQLiteConn) (err error) {
	for name, layout := range map[string]string{
		"current_timestamp": time.DateTime, "current_date": time.DateOnly,
		"current_time": time.TimeOnly,
	} {
		err = errors.Join(err, conn.RegisterFunc(name,
			func() string { return g.now.Format(layout) }, false))
	}
	for name := range strings.FieldsSeq(`random randomblob changes total_changes last_insert_rowid
		date time datetime julianday unixepoch strftime timediff sqlite_version sqlite_source_id
		sqlite_compileoption_get sqlite_compileoption_used`) {
		err = errors.Join(err, conn.RegisterFunc(name, func(...any) (string, error) {
			return "", fmt.Errorf("%s() can differ between members: pass the value in args", name)
		}, false))
	}
	return err
}
