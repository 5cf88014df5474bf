// Package modelling tests the recipes of docs/use/modelling.md.
package modelling

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/tuple"
)

func TestThePageHasTheTestedCode(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/modelling.md")
	require.NoError(t, err)
	source, err := os.ReadFile("recipes_test.go")
	require.NoError(t, err)
	var blocks []string
	for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, block[1])
	}
	_, recipes, _ := strings.Cut(string(source), "modelling.md.\n\n")
	require.Equal(t, recipes, strings.Join(blocks, "\n"))
}

type program struct {
	*testing.T
	db *shoal.DB
}

func open(t *testing.T, c *shoaltest.Cluster) program {
	db, err := shoal.Open(t.Context(), []string{c.PD()}, shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return program{t, db}
}

func (p program) update(fn func(*shoal.Tx) error) { assert.NoError(p, p.db.Update(p.Context(), fn)) }

func (p program) keys(r shoal.Range) (keys [][]byte) {
	for row, err := range p.db.Scan(p.Context(), r, shoal.KeysOnly()) {
		require.NoError(p, err)
		keys = append(keys, row.Key)
	}
	return keys
}

// ask runs a recipe in a view.
func ask[T any](p program, recipe func(*shoal.Tx, string) (T, error), argument string) (result T) {
	require.NoError(p, p.db.View(p.Context(), func(tx *shoal.Tx) (err error) {
		result, err = recipe(tx, argument)
		return err
	}))
	return result
}

func together(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

func TestRecipes(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	for name, test := range map[string]func(program){
		"index": testIndex, "set": testSet, "queue": testQueue, "rate": testRate, "pages": testPages,
		"large": testLarge,
	} {
		t.Run(name, func(t *testing.T) { test(open(t, c)) })
	}
}

func testIndex(p program) {
	together(8, func(i int) {
		p.update(func(tx *shoal.Tx) error { return SaveUser(tx, User{10, "Ann", fmt.Sprint("Rome", i)}) })
	})
	require.Len(p, p.keys(tuple.Range("user-by-city")), 1)
	users := []User{{9, "Bob", "Rome"}, {10, "Ann", "Rome"}, {11, "Eve", "Rome"}, {12, "Joe", "Rome, Georgia"}}
	for _, u := range users {
		p.update(func(tx *shoal.Tx) error { return SaveUser(tx, u) })
	}
	p.update(func(tx *shoal.Tx) error { return DeleteUser(tx, 11) })
	require.Equal(p, users[:2], ask(p, UsersIn, "Rome"))
	require.Empty(p, ask(p, UsersIn, "Rom"))
}

func testSet(p program) {
	p.update(func(tx *shoal.Tx) error { return errors.Join(AddMember(tx, "a", "ann"), AddMember(tx, "ab", "ann")) })
	p.update(func(tx *shoal.Tx) error { return ClearSet(tx, "a") })
	hasAnn := func(tx *shoal.Tx, set string) (bool, error) { return IsMember(tx, set, "ann") }
	require.False(p, ask(p, hasAnn, "a"))
	require.True(p, ask(p, hasAnn, "ab"))
}

func (p program) enqueue(jobs int) {
	p.update(func(tx *shoal.Tx) (err error) {
		for i := range jobs {
			_, err = Enqueue(tx, fmt.Append(nil, i), 0)
		}
		return err
	})
}

// consume runs jobs until none is due.
func (p program) consume(work func(job []byte)) {
	var err error
	for err == nil {
		err = RunOneJob(p.Context(), p.db, time.Hour, func(job []byte) error {
			work(job)
			return nil
		})
	}
	assert.ErrorIs(p, err, shoal.ErrNotFound)
}

func testQueue(p program) {
	var runs [60]atomic.Int32
	p.enqueue(len(runs))
	require.ErrorIs(p, RunOneJob(p.Context(), p.db, 0, func([]byte) error { return io.EOF }), io.EOF)
	together(4, func(int) {
		p.consume(func(job []byte) {
			i, _ := strconv.Atoi(string(job))
			runs[i].Add(1)
		})
	})
	for i := range runs {
		require.EqualValues(p, 1, runs[i].Load(), "job %d", i)
	}
	require.Empty(p, p.keys(tuple.Range("job")))
}

// Each consumer is a program of its own, and each job takes 10 ms.
func TestFourConsumersOfAQueue(t *testing.T) {
	size.OnlyFull(t)
	const jobs = 400
	rates := map[int][]float64{}
	for _, n := range slices.Repeat([]int{1, 4}, 3) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			c := shoaltest.Start(t, shoaltest.Stores(3))
			var consumers []program
			for range n {
				consumers = append(consumers, open(t, c))
			}
			consumers[0].enqueue(jobs)
			began := time.Now()
			together(n, func(i int) { consumers[i].consume(func([]byte) { time.Sleep(10 * time.Millisecond) }) })
			rates[n] = append(rates[n], jobs/time.Since(began).Seconds())
			slices.Sort(rates[n])
		})
	}
	t.Logf("jobs a second: %.0f with one consumer, and %.0f with four", rates[1], rates[4])
	require.GreaterOrEqual(t, rates[4][1], 3*rates[1][1])
}

func testRate(p program) {
	var allowed [2]atomic.Int32
	together(16, func(i int) {
		ok, err := Allow(p.Context(), p.db, fmt.Sprint(i%2), 5, time.Hour)
		if assert.NoError(p, err) && ok {
			allowed[i%2].Add(1)
		}
	})
	require.Equal(p, []int32{5, 5}, []int32{allowed[0].Load(), allowed[1].Load()})
}

func testPages(p program) {
	p.update(func(tx *shoal.Tx) error {
		for i := range 30 {
			_ = tx.Put(tuple.Pack("order", "ann", i), nil) // Update returns its error
		}
		return nil
	})
	first, cursor, err := Orders(p.Context(), p.db, "ann", "")
	require.NoError(p, err)
	second, end, err := Orders(p.Context(), p.db, "ann", cursor)
	require.NoError(p, err)
	require.Equal(p, []any{20, 10, ""}, []any{len(first), len(second), end})
	require.Equal(p, tuple.Pack("order", "ann", 9), second[0].Key)
	_, _, err = Orders(p.Context(), p.db, "bob", cursor)
	require.ErrorIs(p, err, shoal.ErrInvalid)
}

func testLarge(p program) {
	for _, value := range [][]byte{bytes.Repeat([]byte("123456789"), 1<<20), []byte("small")} {
		require.NoError(p, PutLarge(p.Context(), p.db, "film", value))
		require.True(p, bytes.Equal(value, ask(p, GetLarge, "film")))
	}
	require.Len(p, p.keys(tuple.Range("chunk")), 1)
}
