package main

import (
	"context"
	_ "embed"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

//go:embed schema.sql
var schema string

// postgresShop sends each transaction as one prepared statement, at read committed, and so in one round trip.
// Each client has a connection of its own.
type postgresShop struct{ pool *pgxpool.Pool }

func openPostgreSQL(ctx context.Context, address string) (shop, error) {
	pool, err := pgxpool.New(ctx, "postgres://postgres@"+address+"/postgres?sslmode=disable&pool_max_conns=64")
	return postgresShop{pool}, err
}

func (s postgresShop) close() { s.pool.Close() }

func (s postgresShop) exec(ctx context.Context, statement string, args ...any) error {
	_, err := s.pool.Exec(ctx, statement, args...)
	return err
}

func (s postgresShop) fill(ctx context.Context) error {
	if err := s.exec(ctx, schema); err != nil {
		return err
	}
	for _, table := range []string{"customers", "items"} {
		rows := pgx.CopyFromSlice(int(customers), func(id int) ([]any, error) {
			return []any{id, initialAmount, random(padSize)}, nil
		})
		if _, err := s.pool.CopyFrom(ctx, pgx.Identifier{table}, []string{"id", "amount", "pad"}, rows); err != nil {
			return err
		}
	}
	return s.exec(ctx, "VACUUM ANALYZE")
}

func (s postgresShop) totals(ctx context.Context) (t totals, _ error) {
	err := s.pool.QueryRow(ctx, `SELECT (SELECT sum(amount) FROM customers), (SELECT sum(amount) FROM items),
		(SELECT count(*) FROM orders), (SELECT count(*) FROM lines), count(*), count(DISTINCT address) FROM users`).
		Scan(&t.balances, &t.stock, &t.orders, &t.lines, &t.users, &t.addresses)
	return t, err
}

func (s postgresShop) read(ctx context.Context, ids []int64) (int, error) {
	statement, arg := "SELECT amount, pad FROM customers WHERE id = ANY($1)", any(ids)
	if len(ids) == 1 {
		statement, arg = "SELECT amount, pad FROM customers WHERE id = $1", ids[0]
	}
	rows, _ := s.pool.Query(ctx, statement, arg) // ForEachRow returns its error
	tag, err := pgx.ForEachRow(rows, []any{new(int64), new([]byte)}, func() error { return nil })
	return int(tag.RowsAffected()), err
}

func (s postgresShop) put(ctx context.Context, id int64, document []byte) error {
	return s.exec(ctx, "INSERT INTO documents VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET body = $2", id, document)
}

func (s postgresShop) transfer(ctx context.Context, from, to int64) error {
	return s.exec(ctx, "SELECT transfer($1, $2)", from, to)
}

func (s postgresShop) signUp(ctx context.Context, id int64, address string, row []byte) error {
	return s.exec(ctx, "INSERT INTO users VALUES ($1, $2, $3)", id, address, row)
}

func (s postgresShop) order(ctx context.Context, id, customer int64, items []int64) error {
	return s.exec(ctx, "SELECT place_order($1, $2, $3)", id, customer, items)
}

func (s postgresShop) insert(ctx context.Context, ids []int64, rows [][]byte) error {
	return s.exec(ctx, "INSERT INTO events SELECT * FROM unnest($1::bigint[], $2::bytea[])", ids, rows)
}
