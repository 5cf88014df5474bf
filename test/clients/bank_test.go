//go:build clients

package clients

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"
)

const (
	accountsInSlot = 16
	accounts       = slots * accountsInSlot
)

// bank moves money between accounts, which begin at 0. Each transfer also writes a receipt, because a
// transfer that vanishes as a whole leaves the sum right.
type bank struct {
	*space
	accounts []string
	tellers  []*teller

	mu sync.Mutex
	// outcomes records for each receipt whether it must exist. It omits those whose commit has failed.
	outcomes map[string]bool
}

// teller makes transfers in one mode of transaction.
type teller struct {
	*bank
	driver *driver
	mode   string
	random *rand.Rand
}

func newBank(s *space) *bank {
	b := &bank{space: s, outcomes: make(map[string]bool)}
	for i, mode := range s.modes {
		b.tellers = append(b.tellers, &teller{b, s.startDriver(), mode, rand.New(rand.NewPCG(uint64(i), 1))})
	}
	for i := range accounts {
		b.accounts = append(b.accounts, s.key(i/accountsInSlot, fmt.Sprint("account", i)))
	}
	require.NoError(s.cluster.t, b.tellers[0].driver.commit("0", b.accounts...))
	return b
}

func (b *bank) workers() (all []func() error) {
	for _, t := range b.tellers {
		all = append(all, t.work)
	}
	return all
}

func (t *teller) work() error {
	if !t.mayWriteSeveral() {
		return t.audit()
	}
	if err := t.transfer(); err != nil || t.random.IntN(8) > 0 {
		return err
	}
	return t.audit()
}

func (t *teller) transfer() error {
	from, to := t.random.IntN(accounts/2), accounts/2+t.random.IntN(accounts/2)
	if strings.HasSuffix(t.mode, "1pc") && t.random.IntN(2) == 0 {
		to = from ^ 1 // only a transaction within one region commits in one phase
	}
	receipt := t.key(from/accountsInSlot, fmt.Sprint("receipt", t.random.Int()))
	if _, err := t.driver.call("begin", t.mode); err != nil {
		return err
	}
	if err := t.write(receipt, from, to, 1+t.random.IntN(1000)); err != nil {
		t.record(receipt, false)
		if failed := t.driver.end("rollback"); failed != nil && !temporary(failed) {
			return failed
		}
		return err
	}
	err := t.driver.end("commit")
	if err == nil {
		t.record(receipt, true)
	}
	return err
}

func (t *teller) write(receipt string, from, to, amount int) error {
	for _, change := range []struct{ account, by int }{{from, -amount}, {to, amount}} {
		key := t.accounts[change.account]
		found, err := t.driver.call("get", key)
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(found[key])
		if err != nil {
			return fmt.Errorf("the balance of %s: %w", key, err)
		}
		if _, err := t.driver.call("put", key, strconv.Itoa(balance+change.by)); err != nil {
			return err
		}
	}
	_, err := t.driver.call("put", receipt, fmt.Sprintf("%d,%d,%d", from, to, amount))
	return err
}

func (b *bank) record(receipt string, committed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.outcomes[receipt] = committed
}

// audit checks the sum of all accounts in one snapshot.
func (t *teller) audit() error {
	found, err := t.driver.call("batch_get", t.accounts...)
	if err != nil {
		return err
	}
	sum := 0
	for _, key := range t.accounts {
		balance, invalid := strconv.Atoi(found[key])
		sum, err = sum+balance, errors.Join(err, invalid)
	}
	if sum != 0 {
		return fmt.Errorf("%s: the accounts sum to %d: %v", t.space, sum, found)
	}
	return err
}

// check lets client-go read first. The other clients cannot resolve the locks of a failed async commit, and
// would wait until the store does.
func (b *bank) check() {
	b.checkRows(b.stored())
	if b.keyspace == "" || !b.scansWithoutEnd {
		b.checkRows(b.tellers[0].driver.must("scan", b.bounds()...))
	}
}

// checkRows checks that a snapshot has every acknowledged transfer, and that its receipts explain its
// balances.
func (b *bank) checkRows(found rows) {
	t := b.cluster.t
	for receipt, committed := range b.outcomes {
		require.Equal(t, committed, found[receipt] != "", "whether %s exists", receipt)
	}
	var balances [accounts]int
	for key, value := range found {
		if !slices.Contains(b.accounts, key) {
			var from, to, amount int
			_, err := fmt.Sscanf(value, "%d,%d,%d", &from, &to, &amount)
			require.NoError(t, err, key)
			balances[from] -= amount
			balances[to] += amount
		}
	}
	for i, key := range b.accounts {
		require.Equal(t, strconv.Itoa(balances[i]), found[key], key)
	}
}
