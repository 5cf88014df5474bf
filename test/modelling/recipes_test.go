package modelling

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/tuple"
)

// The rest of this file is the code of docs/use/modelling.md.

type User struct {
	ID         int64
	Name, City string
}

func SaveUser(tx *shoal.Tx, u User) error {
	row, err := json.Marshal(u)
	if err != nil {
		return err
	}
	if err := DeleteUser(tx, u.ID); err != nil { // the city may have changed
		return err
	}
	if err := tx.Put(tuple.Pack("user", u.ID), row); err != nil {
		return err
	}
	return tx.Put(tuple.Pack("user-by-city", u.City, u.ID), nil)
}

func DeleteUser(tx *shoal.Tx, id int64) error {
	row, err := tx.Get(tuple.Pack("user", id))
	if errors.Is(err, shoal.ErrNotFound) {
		return nil
	}
	var old User
	if err := cmp.Or(err, json.Unmarshal(row, &old)); err != nil {
		return err
	}
	if err := tx.Delete(tuple.Pack("user", id)); err != nil {
		return err
	}
	return tx.Delete(tuple.Pack("user-by-city", old.City, id))
}

func UsersIn(tx *shoal.Tx, city string) ([]User, error) {
	var keys [][]byte
	for entry, err := range tx.Scan(tuple.Range("user-by-city", city)) {
		if err != nil {
			return nil, err
		}
		parts, err := tuple.Unpack(entry.Key)
		if err != nil {
			return nil, err
		}
		keys = append(keys, tuple.Pack("user", parts[2]))
	}
	rows, err := tx.GetMany(keys...)
	users := make([]User, len(rows))
	for i, row := range rows {
		err = cmp.Or(err, json.Unmarshal(row, &users[i]))
	}
	return users, err
}

func AddMember(tx *shoal.Tx, set, member string) error {
	return tx.Put(tuple.Pack("set", set, member), nil)
}

func IsMember(tx *shoal.Tx, set, member string) (bool, error) {
	_, err := tx.Get(tuple.Pack("set", set, member))
	if errors.Is(err, shoal.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func ClearSet(tx *shoal.Tx, set string) error {
	return tx.DeleteRange(tuple.Range("set", set))
}

func Enqueue(tx *shoal.Tx, job []byte, delay time.Duration) (key []byte, err error) {
	now, err := tx.Timestamp() // the cluster's time, which all machines share
	if err != nil {
		return nil, err
	}
	key = tuple.Pack("job", now.Time().Add(delay).UnixMilli(), rand.Uint64())
	return key, tx.Put(key, job)
}

// Claim hides a job for a time. It returns shoal.ErrNotFound if no job is due.
func Claim(tx *shoal.Tx, timeout time.Duration) (key, job []byte, err error) {
	now, err := tx.Timestamp()
	if err != nil {
		return nil, nil, err
	}
	due := shoal.Range{Start: tuple.Pack("job", 0), End: tuple.Pack("job", now.Time().UnixMilli()+1)}
	var first [][]byte
	for row, err := range tx.Snapshot().Scan(due, shoal.KeysOnly(), shoal.Limit(32)) {
		if err != nil {
			return nil, nil, err
		}
		first = append(first, row.Key)
	}
	if len(first) == 0 {
		return nil, nil, shoal.ErrNotFound
	}
	chosen := first[rand.N(len(first))]
	job, err = tx.Get(chosen) // this read lets only one claim of the job commit
	if err != nil {
		return nil, nil, err
	}
	if err := tx.Delete(chosen); err != nil {
		return nil, nil, err
	}
	key, err = Enqueue(tx, job, timeout)
	return key, job, err
}

func RunOneJob(ctx context.Context, db *shoal.DB, timeout time.Duration, work func(job []byte) error) error {
	var key, job []byte
	err := db.Update(ctx, func(tx *shoal.Tx) (err error) {
		key, job, err = Claim(tx, timeout)
		return err
	})
	if err != nil {
		return err
	}
	if err := work(job); err != nil {
		return err
	}
	return db.Delete(ctx, key)
}

func Allow(ctx context.Context, db *shoal.DB, user string, limit int64, window time.Duration) (bool, error) {
	count, err := db.AddWithTTL(ctx, tuple.Pack("rate", user), 1, window)
	return err == nil && count <= limit, err
}

// Orders returns a page of a customer's orders, the newest first. The cursor is empty before the first page,
// and after the last.
func Orders(ctx context.Context, db *shoal.DB, customer, cursor string) (rows []shoal.Row, next string, err error) {
	return db.Page(ctx, tuple.Range("order", customer), cursor, 20, shoal.Reverse())
}

func PutLarge(ctx context.Context, db *shoal.DB, name string, value []byte) error {
	id, offset := fmt.Append(nil, rand.Uint64()), 0
	for chunk := range slices.Chunk(value, 256<<10) {
		if err := db.Put(ctx, tuple.Pack("chunk", name, id, offset), chunk); err != nil {
			return err
		}
		offset += len(chunk)
	}
	return db.Update(ctx, func(tx *shoal.Tx) error {
		old, err := tx.Get(tuple.Pack("large", name))
		if err == nil {
			err = tx.DeleteRange(tuple.Range("chunk", name, old))
		}
		if err != nil && !errors.Is(err, shoal.ErrNotFound) {
			return err
		}
		return tx.Put(tuple.Pack("large", name), id)
	})
}

func GetLarge(tx *shoal.Tx, name string) (value []byte, err error) {
	id, err := tx.Get(tuple.Pack("large", name))
	if err != nil {
		return nil, err
	}
	for chunk, err := range tx.Scan(tuple.Range("chunk", name, id)) {
		if err != nil {
			return nil, err
		}
		value = append(value, chunk.Value...)
	}
	return value, nil
}
