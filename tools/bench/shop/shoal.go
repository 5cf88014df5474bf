package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/shoal-kv/shoal"
)

// shoalShop has a prefix for each table. The rest of a key begins with a hexadecimal digit from 0 to 7, by
// which clusters.sh cuts each table into eight regions.
type shoalShop struct{ db *shoal.DB }

func openShoal(ctx context.Context, address string) (shop, error) {
	db, err := shoal.Open(ctx, []string{address}, shoal.Options{})
	return shoalShop{db}, err
}

func (s shoalShop) close() { _ = s.db.Close() } // all transactions have ended

func key(table string, id int64) []byte { return fmt.Appendf(nil, "%s/%016x", table, id) }

// spread returns the key of a customer or an item.
func spread(table string, id int64) []byte { return key(table, id*(math.MaxInt64/customers)) }

func amountOf(row []byte) int64 { return int64(binary.BigEndian.Uint64(row)) }

// change adds to the amounts of some rows.
func change(tx *shoal.Tx, keys [][]byte, by func(i int) int64) error {
	rows, err := tx.GetMany(keys...)
	if err != nil {
		return err
	}
	for i, row := range rows {
		if row == nil {
			return fmt.Errorf("%s does not exist: fill the shop first", keys[i])
		}
		binary.BigEndian.PutUint64(row, uint64(amountOf(row)+by(i)))
		err = errors.Join(err, tx.Put(keys[i], row))
	}
	return err
}

func (s shoalShop) fill(ctx context.Context) error {
	for _, table := range []string{"customers", "items"} {
		for first := int64(0); first < customers; first += fillRows {
			err := s.db.Update(ctx, func(tx *shoal.Tx) (err error) {
				for id := first; id < first+fillRows && err == nil; id++ {
					err = tx.Put(spread(table, id), append(binary.BigEndian.AppendUint64(nil, initialAmount), random(padSize)...))
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s shoalShop) totals(ctx context.Context) (t totals, _ error) {
	one := func([]byte) int64 { return 1 }
	err := s.db.View(ctx, func(tx *shoal.Tx) (failed error) {
		sum := func(table string, of func(row []byte) int64) (n int64) {
			for row, err := range tx.Scan(shoal.Prefix(table + "/")) {
				if err != nil {
					failed = err
					break
				}
				n += of(row.Value)
			}
			return n
		}
		t = totals{
			sum("customers", amountOf), sum("items", amountOf), sum("orders", one), sum("lines", one), sum("users", one),
			sum("addresses", one),
		}
		return failed
	})
	return t, err
}

func (s shoalShop) read(ctx context.Context, ids []int64) (found int, _ error) {
	if len(ids) == 1 {
		_, err := s.db.Get(ctx, spread("customers", ids[0]))
		return 1, err
	}
	keys := make([][]byte, len(ids))
	for i, id := range ids {
		keys[i] = spread("customers", id)
	}
	err := s.db.View(ctx, func(tx *shoal.Tx) error {
		rows, err := tx.GetMany(keys...)
		for _, row := range rows {
			if row != nil {
				found++
			}
		}
		return err
	})
	return found, err
}

func (s shoalShop) put(ctx context.Context, id int64, document []byte) error {
	return s.db.Put(ctx, key("documents", id), document)
}

func (s shoalShop) transfer(ctx context.Context, from, to int64) error {
	keys := [][]byte{spread("customers", from), spread("customers", to)}
	return s.db.Update(ctx, func(tx *shoal.Tx) error {
		return change(tx, keys, func(i int) int64 { return int64(2*i - 1) })
	})
}

func (s shoalShop) signUp(ctx context.Context, id int64, address string, row []byte) error {
	return s.db.Update(ctx, func(tx *shoal.Tx) error {
		index := []byte("addresses/" + address)
		switch _, err := tx.Get(index); {
		case err == nil:
			return fmt.Errorf("%s is taken", address)
		case !errors.Is(err, shoal.ErrNotFound):
			return err
		}
		return errors.Join(tx.Put(index, key("users", id)), tx.Put(key("users", id), row))
	})
}

func (s shoalShop) order(ctx context.Context, id, customer int64, items []int64) error {
	keys := [][]byte{spread("customers", customer)}
	for _, item := range items {
		keys = append(keys, spread("items", item))
	}
	return s.db.Update(ctx, func(tx *shoal.Tx) error {
		err := change(tx, keys, func(i int) int64 {
			if i == 0 {
				return -int64(len(items))
			}
			return -1
		})
		for line, item := range keys[1:] {
			err = errors.Join(err, tx.Put(fmt.Appendf(key("lines", id), "/%d", line), item))
		}
		return errors.Join(err, tx.Put(key("orders", id), keys[0]))
	})
}

func (s shoalShop) insert(ctx context.Context, ids []int64, rows [][]byte) error {
	return s.db.Update(ctx, func(tx *shoal.Tx) (err error) {
		for i := 0; i < len(ids) && err == nil; i++ {
			err = tx.Put(key("events", ids[i]), rows[i])
		}
		return err
	})
}
