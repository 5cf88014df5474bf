package ctl

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

func txnCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "Show open transactions, and the keys that make them slow",
		Example: `  shoal ctl txn list
  shoal ctl txn list --older-than 1m
  shoal ctl txn contention`,
		Args:              onlySubcommands,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              help,
	}
	cmd.AddCommand(txnListCommand(opts), txnContentionCommand(opts), txnUnlockCommand(opts))
	return cmd
}

func txnListCommand(opts *options) *cobra.Command {
	var f forms
	var olderThan time.Duration
	var in scope
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List open transactions, their locks, and who waits for whom",
		Long: `List the transactions that hold locks or wait for one, the oldest first.

A transaction is named by its start timestamp. Its client extends the life of
its locks. When that has ended the transaction is abandoned: the next client
that meets one of its locks ends it. Transactions that have only read are not
listed, because the stores do not know them. Shoal's own clients hold locks only
while they commit across regions: "txn contention" shows where they wait.

Waiting transactions come back to the store every second, and may be missing
from the list at that moment.`,
		Example: `  shoal ctl txn list
  shoal ctl txn list --older-than 1m -o json
  shoal ctl txn list --keyspace shop
  shoal ctl mvcc alice                               # the lock and the values of one key`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := opts.context(cmd)
			defer cancel()
			return opts.connected(ctx, presentKeys, func(c *connection) error {
				within, err := in.whole(ctx, opts)
				if err != nil {
					return err
				}
				open := openTxns{}
				if c.txn != nil {
					if open, err = findOpenTxns(ctx, c, within, olderThan); err != nil {
						return err
					}
				}
				if opts.output == asTable {
					defer opts.mentionContention(ctx, cmd.ErrOrStderr(), contentionQuery{forms: f, keyspace: in.keyspace})
				}
				if opts.output == asTable && len(open.list) == 0 {
					_, err := fmt.Fprintln(cmd.OutOrStdout(), "no transaction is open")
					return err
				}
				return opts.print(cmd.OutOrStdout(), f.openTxns(open), func(t table.Writer) { f.openTxnRows(t, open) })
			})
		},
	}
	f.flags(cmd)
	in.txnFlags(cmd)
	cmd.Flags().Var((*days)(&olderThan), "older-than", "only transactions that began at least this `duration` ago")
	return cmd
}

// openTxn is a transaction that holds locks or waits for one.
type openTxn struct {
	start   uint64
	primary []byte
	// keys are the first locked keys, and locks is the number of all locked keys.
	keys  [][]byte
	locks int
	// ends is when the transaction is abandoned unless its client extends it.
	ends        time.Time
	asyncCommit bool
	waits       []*deadlock.WaitForEntry
}

// openTxns are the transactions that are open at the time now of the scheduler's clock, the oldest first.
type openTxns struct {
	now  time.Time
	list []*openTxn
}

// listedKeys is the number of keys that are listed for a transaction.
const listedKeys = 10

// findOpenTxns searches all regions for locks, and their leaders for waiting transactions. It computes ages
// from the scheduler's time, because timestamps contain this time. within is empty, or the range of a
// keyspace, whose prefix is removed from the keys.
func findOpenTxns(ctx context.Context, c *connection, within keyrange.Range, olderThan time.Duration,
) (openTxns, error) {
	now, err := c.txn.Timestamp(ctx)
	if err != nil {
		return openTxns{}, err
	}
	found := openTxns{now: timestamp.Time(now)}
	latest := timestamp.At(found.now.Add(-olderThan))
	if olderThan <= 0 {
		latest = now
	}
	// Transactions of different keyspaces may have the same start.
	type identity struct {
		space keyspace.Space
		start uint64
	}
	known := make(map[identity]*openTxn)
	at := func(start uint64, key []byte) *openTxn {
		id := identity{keyspace.SpaceOf(key, c.data == registration.KeyspaceData), start}
		if known[id] == nil {
			known[id] = &openTxn{start: start}
			found.list = append(found.list, known[id])
		}
		return known[id]
	}
	waits, err := c.txn.Keys().Locks(ctx, within, latest, func(l *kvrpcpb.LockInfo) {
		owner := at(l.LockVersion, l.Key)
		l.Key, l.PrimaryLock = bytes.TrimPrefix(l.Key, within.Start), bytes.TrimPrefix(l.PrimaryLock, within.Start)
		owner.holds(l)
	})
	if err != nil {
		return openTxns{}, errors.Annotate(withoutAdvice(ctx, err), "cannot list locks")
	}
	for _, w := range waits {
		if w.Txn <= latest && bytes.HasPrefix(w.Key, within.Start) {
			waiter := at(w.Txn, w.Key)
			w.Key = w.Key[len(within.Start):]
			waiter.waits = append(waiter.waits, w)
		}
	}
	slices.SortStableFunc(found.list, func(a, b *openTxn) int { return cmp.Compare(a.start, b.start) })
	return found, nil
}

func (o *openTxn) holds(l *kvrpcpb.LockInfo) {
	o.locks++
	o.primary, o.asyncCommit = l.PrimaryLock, o.asyncCommit || l.UseAsyncCommit
	if len(o.keys) < listedKeys {
		o.keys = append(o.keys, l.Key)
	}
	// The client extends only the primary's lock, so the latest expiry counts.
	if ends := timestamp.Time(l.LockVersion).Add(time.Duration(l.LockTtl) * time.Millisecond); ends.After(o.ends) {
		o.ends = ends
	}
}

// openTxnJSON is an open transaction in the answer for programs.
type openTxnJSON struct {
	StartTS uint64    `json:"start_ts"`
	Started time.Time `json:"started"`
	Primary string    `json:"primary,omitempty"`
	// Locks is the number of locked keys, and Keys are the first of them.
	Locks int      `json:"locks"`
	Keys  []string `json:"keys"`
	// Expires is when the transaction is abandoned unless its client extends it.
	Expires     *time.Time    `json:"expires,omitempty"`
	Abandoned   bool          `json:"abandoned"`
	AsyncCommit bool          `json:"async_commit"`
	WaitsFor    []lockWaiting `json:"waits_for"`
}

// lockWaiting names the transaction for whose lock another one waits.
type lockWaiting struct {
	StartTS uint64 `json:"start_ts"`
	Key     string `json:"key"`
}

func (o *openTxn) abandoned(now time.Time) bool { return o.locks > 0 && !now.Before(o.ends) }

func (f *forms) openTxns(open openTxns) []openTxnJSON {
	all := []openTxnJSON{}
	for _, o := range open.list {
		j := openTxnJSON{
			StartTS: o.start, Started: timestamp.Time(o.start), Locks: o.locks, Keys: []string{},
			Abandoned: o.abandoned(open.now), AsyncCommit: o.asyncCommit, WaitsFor: []lockWaiting{},
		}
		if o.locks > 0 {
			j.Primary, j.Expires = f.out.Show(o.primary), &o.ends
		}
		for _, key := range o.keys {
			j.Keys = append(j.Keys, f.out.Show(key))
		}
		for _, w := range o.waits {
			j.WaitsFor = append(j.WaitsFor, lockWaiting{w.WaitForTxn, f.out.Show(w.Key)})
		}
		all = append(all, j)
	}
	return all
}

func (f *forms) openTxnRows(t table.Writer, open openTxns) {
	head(t, "transaction", "began", "locks>", "keys", "state", "waits for")
	for _, o := range open.list {
		var keys, waits []string
		for _, key := range o.keys[:min(len(o.keys), 3)] {
			keys = append(keys, f.out.Show(key))
		}
		if more := o.locks - len(keys); more > 0 && o.locks > 0 {
			keys = append(keys, fmt.Sprintf("and %d more", more))
		}
		for _, w := range o.waits {
			waits = append(waits, fmt.Sprintf("%d\nto lock %s", w.WaitForTxn, f.out.Show(w.Key)))
		}
		state := "waits"
		switch {
		case o.abandoned(open.now):
			state = "abandoned"
		case o.locks > 0:
			state = "expires in " + brief(o.ends.Sub(open.now))
		}
		began := brief(max(0, open.now.Sub(timestamp.Time(o.start)))) + " ago"
		t.AppendRow(table.Row{o.start, began, o.locks, strings.Join(keys, "\n"), state, strings.Join(waits, "\n")})
	}
}
