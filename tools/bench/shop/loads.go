package main

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
)

// The shop begins with as many items as customers. A customer has a balance, and an item has a stock. An
// order takes one piece of each of its items, and each piece costs 1.
var customers int64 = 300_000

const (
	initialAmount = 1_000_000
	// rowSize is that of a customer or an item, of which the amount has 8 bytes.
	rowSize = 128
	padSize = rowSize - 8
	// fillRows is the number of rows in a transaction of fill.
	fillRows = 1000
)

// shop is one system. Each method is one transaction. IDs of customers and items are below customers, and all
// other IDs are random.
type shop interface {
	fill(ctx context.Context) error
	totals(ctx context.Context) (totals, error)
	close()

	// read returns the number of customers that it has found.
	read(ctx context.Context, ids []int64) (int, error)
	put(ctx context.Context, id int64, document []byte) error
	transfer(ctx context.Context, from, to int64) error
	// signUp inserts a user, and fails if another one has the address.
	signUp(ctx context.Context, id int64, address string, row []byte) error
	// order changes a customer and some items, and inserts an order with a line for each item.
	order(ctx context.Context, id, customer int64, items []int64) error
	insert(ctx context.Context, ids []int64, rows [][]byte) error
}

// totals are sums and counts over whole tables.
type totals struct{ balances, stock, orders, lines, users, addresses int64 }

const orderLines = 8

func (t totals) check() error {
	initial := customers * initialAmount
	if t.balances != initial-t.lines || t.stock != initial-t.lines || t.lines != orderLines*t.orders ||
		t.users != t.addresses {
		return fmt.Errorf("the totals do not agree: %+v", t)
	}
	return nil
}

type load struct {
	operation string
	clients   int
}

func (l load) name() string { return fmt.Sprint(l.operation, "/", l.clients) }

// loads has the inserts of many rows last, because their compactions would slow the other loads down.
var loads = []load{
	{"get", 1},
	{"get", 64},
	{"get-20", 16},
	{"put", 1},
	{"put", 64},
	{"transfer", 1},
	{"transfer", 8},
	{"transfer", 64},
	{"sign-up", 64},
	{"order", 1},
	{"order", 32},
	{"insert-500", 4},
}

var operations = map[string]func(context.Context, shop) error{
	"get":    func(ctx context.Context, s shop) error { return readAll(ctx, s, distinct(1)) },
	"get-20": func(ctx context.Context, s shop) error { return readAll(ctx, s, distinct(20)) },
	"put":    func(ctx context.Context, s shop) error { return s.put(ctx, rand.Int64(), random(1024)) },
	"transfer": func(ctx context.Context, s shop) error {
		pair := distinct(2)
		return s.transfer(ctx, pair[0], pair[1])
	},
	"sign-up": func(ctx context.Context, s shop) error {
		return s.signUp(ctx, rand.Int64(), fmt.Sprintf("%016x@example.com", rand.Int64()), random(300))
	},
	"order": func(ctx context.Context, s shop) error {
		return s.order(ctx, rand.Int64(), rand.Int64N(customers), distinct(orderLines))
	},
	"insert-500": func(ctx context.Context, s shop) error {
		ids, rows := make([]int64, 500), make([][]byte, 500)
		for i := range ids {
			ids[i], rows[i] = rand.Int64(), random(200)
		}
		return s.insert(ctx, ids, rows)
	},
}

func readAll(ctx context.Context, s shop, ids []int64) error {
	found, err := s.read(ctx, ids)
	if err == nil && found != len(ids) {
		return fmt.Errorf("%d of %d customers exist: fill the shop first", found, len(ids))
	}
	return err
}

// warm reads each customer once. Otherwise the first load would measure how a system fills its caches.
func warm(ctx context.Context, s shop) (err error) {
	ids := make([]int64, 10)
	for first := int64(0); first < customers && err == nil; first += int64(len(ids)) {
		for i := range ids {
			ids[i] = first + int64(i)
		}
		err = readAll(ctx, s, ids)
	}
	return err
}

// distinct returns IDs of customers or items. They ascend, so that a system with locks has no deadlocks.
func distinct(n int) (ids []int64) {
	for len(ids) < n {
		if id := rand.Int64N(customers); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// random returns bytes that no system can compress.
func random(size int) []byte {
	b := make([]byte, size)
	_, _ = crand.Read(b) // it never fails
	return b
}
