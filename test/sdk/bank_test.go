//go:build clients

package sdk

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

const accounts, balance = 8, 1 << 55

func account(i int) string { return fmt.Sprint("account/", i) }

// unreliable drops, delays and repeats requests and answers.
type unreliable struct {
	gateways []gateway
	// ctx limits the copies that no client waits for.
	ctx    context.Context
	copies sync.WaitGroup
}

func (u *unreliable) serve(ctx context.Context, r request) *reply {
	send := func(ctx context.Context) *reply { return r.to(ctx, u.gateways[rand.N(len(u.gateways))]) }
	later := func(longest time.Duration) {
		u.copies.Go(func() {
			wait.Sleep(u.ctx, rand.N(longest))
			send(u.ctx)
		})
	}
	switch rand.N(16) {
	case 0: // the request is lost
		return nil
	case 1: // the answer is lost
		send(ctx)
		return nil
	case 2: // the client gives up, and the request arrives after its repetition
		later(time.Second)
		return nil
	case 3, 4: // two copies race
		later(2 * time.Millisecond)
	case 5: // the client gets the answer to a second copy
		send(ctx)
	case 6:
		defer wait.Sleep(ctx, rand.N(100*time.Millisecond))
	}
	return send(ctx)
}

// teller is a client that transfers money.
type teller struct {
	language string
	// done counts the acknowledged transfers. Only package shoal, which tries for less time, may have others.
	done, undetermined atomic.Int64
}

// work counts each transfer in the same transaction. A teller that is far ahead waits for the others, which
// would otherwise lose most conflicts against it.
func (c *teller) work(ctx context.Context, t *testing.T, run driver, all []*teller) {
	for wait.Sleep(ctx, often) && !t.Failed() {
		if slices.ContainsFunc(all, func(other *teller) bool { return other.done.Load()+3 < c.done.Load() }) {
			continue
		}
		from := rand.N(accounts)
		to := (from + 1 + rand.N(accounts-1)) % accounts
		trace := run(update(transfer(account(from), account(to), 1+rand.N[int64](99)), add("transfers", 1)), nil)
		switch {
		case len(trace) == 0:
			c.done.Add(1)
		case c.language == "go" && trace[0] == "!Undetermined":
			c.undetermined.Add(1)
		case c.language != "go" || trace[0] != "!Unavailable":
			t.Errorf("%s: %q", c.language, trace)
		}
	}
}

// openBank returns a timestamp from before the first transfer.
func openBank(t *testing.T, to target) (opened shoal.Timestamp) {
	require.NoError(t, open(t, to).Update(t.Context(), func(tx *shoal.Tx) (err error) {
		for i := range accounts {
			require.NoError(t, tx.Put([]byte(account(i)), []byte(strconv.Itoa(balance))))
		}
		opened, err = tx.Timestamp()
		return err
	}))
	return opened
}

// TestASharedBank kills gateways and stores, first with all keys in one region, and then with three.
func TestASharedBank(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 3)
	network := &unreliable{gateways: []gateway{startGateway(t, c), startGateway(t, c)}, ctx: t.Context()}
	t.Cleanup(network.copies.Wait)
	to := target{cluster: c, urls: []string{startProxy(t, network.serve), startProxy(t, network.serve)}, timeout: timeout}
	opened := openBank(t, to)

	ctx, stop := context.WithCancel(t.Context())
	var working, watching sync.WaitGroup
	defer working.Wait()
	defer stop()
	tellers, seen := make([]*teller, len(languages)), make([][]string, len(languages))
	for i, language := range languages {
		tellers[i] = &teller{language: language}
	}
	for i, language := range languages {
		worker, watcher := to.driver(t, language), to.driver(t, language)
		working.Go(func() { tellers[i].work(ctx, t, worker, tellers) })
		watching.Go(func() { seen[i] = watcher(watch("transfers", int64(opened)), nil) })
	}
	progress := func() {
		goal := tellers[0].done.Load() + 6
		for _, teller := range tellers {
			reached := func() bool { return teller.done.Load() >= goal || t.Failed() }
			require.Eventually(t, reached, timeout, often, teller.language)
		}
	}
	for round, g := range network.gateways {
		for _, victim := range []*process.Process{g.Process, c.Stores[c.Leading(0)]} {
			progress()
			victim.Kill()
			victim.Start()
		}
		progress()
		if round == 0 {
			c.Split(account(accounts/2), "b")
		}
	}
	stop()
	working.Wait()

	run := to.driver(t, "go")
	counted := checkTotals(t, run, tellers)
	require.Empty(t, run(remove("transfers"), nil))
	watching.Wait()
	var changes []string
	for n := range counted {
		changes = append(changes, fmt.Sprint(n+1))
	}
	for i, language := range languages {
		assert.Equal(t, append(changes, "absent"), seen[i], language)
	}
}

// checkTotals returns the value of the counter.
func checkTotals(t *testing.T, run driver, tellers []*teller) (counted int64) {
	number := func(key string) int64 {
		n, err := strconv.ParseInt(run(get(key), nil)[0], 10, 64)
		require.NoError(t, err)
		return n
	}
	var total, done, undetermined int64
	for i := range accounts {
		total += number(account(i))
	}
	for _, teller := range tellers {
		done, undetermined = done+teller.done.Load(), undetermined+teller.undetermined.Load()
	}
	counted = number("transfers")
	t.Logf("%d transfers, %d undetermined", done, undetermined)
	require.EqualValues(t, accounts*balance, total)
	require.GreaterOrEqual(t, counted, done)
	require.LessOrEqual(t, counted, done+undetermined)
	return counted
}
