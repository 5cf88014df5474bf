package ctl

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// mvccCommand shows the records that the stores have of a transactional key.
func mvccCommand(opts *options) *cobra.Command {
	var q mvccQuery
	cmd := &cobra.Command{
		Use:   "mvcc KEY",
		Short: "Show the lock, the commits and the old values of a key",
		Long: `Show the lock, the commits and the old values of a key, the newest first.

For each record there is the timestamp at which its transaction began, and the
one at which it was committed. A put or delete changes the value. A lock record
leaves it as it is, and a rollback keeps a transaction that was given up from
coming back. Old records are deleted: see "shoal ctl gc".`,
		Example: `  shoal ctl mvcc alice
  shoal ctl mvcc alice --keyspace shop --limit 5
  shoal ctl mvcc 616c696365 --read-as hex -o json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			words, err := q.parse(args)
			if err != nil {
				return err
			}
			if opts.output != asTable && !cmd.Flags().Changed("limit") {
				q.limit = 0 // released scripts expect the whole history
			}
			ctx, cancel := opts.context(cmd)
			defer cancel()
			return opts.connected(ctx, presentKeys, func(c *connection) error {
				h, now, err := q.read(ctx, opts, c, words[0])
				if err != nil {
					return err
				}
				if opts.output == asTable && len(h.Records) == 0 {
					return errors.Errorf("there is no key '%s', and no old value of it", q.out.Show(words[0]))
				}
				err = opts.print(cmd.OutOrStdout(), h, func(t table.Writer) { historyRows(t, h, now) })
				if h.More {
					fmt.Fprintf(cmd.ErrOrStderr(), "The key has more than %d records: a higher --limit shows older ones.\n", q.limit)
				}
				return err
			})
		},
	}
	q.flags(cmd)
	q.scope.txnFlags(cmd)
	cmd.Flags().Uint32Var(&q.limit, "limit", 100,
		"at most this `number` of commit records; 0 means all, which is the default with -o json")
	return cmd
}

// mvccQuery has the flags of `mvcc`.
type mvccQuery struct {
	forms
	scope scope
	limit uint32
}

// read returns a key's history, and the present time. Ages are measured in timestamps, which may differ from
// this machine's clock.
func (q *mvccQuery) read(ctx context.Context, o *options, c *connection, key []byte,
) (h history, now time.Time, _ error) {
	if c.txn == nil {
		return h, now, errors.New("the cluster holds no transactions, and other keys have neither locks nor old values: " +
			o.ctl("kv get KEY") + " prints the value")
	}
	all, err := q.scope.whole(ctx, o)
	if err != nil {
		return h, now, err
	}
	info, more, err := newestRecords(ctx, c.txn.Keys(), slices.Concat(all.Start, key), q.limit)
	if err != nil {
		return h, now, withoutAdvice(ctx, err)
	}
	if l := info.GetLock(); l != nil {
		l.Primary = bytes.TrimPrefix(l.Primary, all.Start)
	}
	if h, err = q.history(key, info); err != nil {
		return h, now, err
	}
	h.More = more
	ts, err := c.txn.Timestamp(ctx)
	return h, timestamp.Time(ts), err
}

// newestRecords returns at most limit commit records of a key; 0 means all. more is set if it has older ones.
func newestRecords(ctx context.Context, keys *keyclient.Client, key []byte, limit uint32,
) (info *kvrpcpb.MvccInfo, more bool, err error) {
	if limit == 0 {
		info, err = keys.Records(ctx, key, 0)
		return info, false, adviseLowerLimit(err)
	}
	info, err = keys.Records(ctx, key, limit+1)
	if err != nil || len(info.GetWrites()) <= int(limit) {
		return info, false, adviseLowerLimit(err)
	}
	info.Writes = info.Writes[:limit]
	kept := map[uint64]bool{info.Lock.GetStartTs(): true}
	for _, w := range info.Writes {
		kept[w.StartTs] = true
	}
	info.Values = slices.DeleteFunc(info.Values, func(v *kvrpcpb.MvccValue) bool { return !kept[v.StartTs] })
	return info, true, nil
}

// adviseLowerLimit adds advice to the error of a store that refuses an answer as too large. A key that is too
// large has the same code, so the function looks at the text.
func adviseLowerLimit(err error) error {
	if err != nil && strings.Contains(err.Error(), "max response size exceeded") {
		return fmt.Errorf("%w: ask for fewer records with a lower --limit, such as --limit 1", err)
	}
	return err
}

// history has the lock of a key, and then its records, the newest first.
type history struct {
	Key      string       `json:"key"`
	Encoding string       `json:"encoding"` // of the key and the values
	Records  []mvccRecord `json:"records"`
	// More is set if --limit has left out older records.
	More bool `json:"more,omitempty"`
}

// mvccRecord is the lock of a key, a commit record, or a value to which no other record belongs.
type mvccRecord struct {
	// Record is lock, write or value.
	Record string `json:"record"`
	// Type is what the transaction does with the key: put, delete, lock, pessimistic-lock or rollback.
	Type      string     `json:"type,omitempty"`
	StartTS   uint64     `json:"start_ts"`
	Started   time.Time  `json:"started"`
	CommitTS  uint64     `json:"commit_ts,omitempty"`
	Committed *time.Time `json:"committed,omitempty"`
	// Value is nil if the record does not change the value, or deletes it.
	Value *string `json:"value,omitempty"`
	// RolledBack is true for a commit record that is also the rollback record of the transaction that began at
	// this commit timestamp.
	RolledBack bool      `json:"overlapped_rollback,omitempty"`
	Lock       *mvccLock `json:"lock,omitempty"`
}

// mvccLock has the fields that only a lock has.
type mvccLock struct {
	Primary     string    `json:"primary"`
	Expires     time.Time `json:"expires"`
	ForUpdateTS uint64    `json:"for_update_ts,omitempty"`
	AsyncCommit bool      `json:"async_commit,omitempty"`
}

// mvccType names what a transaction does with a key.
func mvccType(op kvrpcpb.Op) string {
	switch op {
	case kvrpcpb.Op_Del:
		return "delete"
	case kvrpcpb.Op_PessimisticLock:
		return "pessimistic-lock"
	}
	return strings.ToLower(op.String())
}

// history converts a store's answer. Long values are stored apart from the lock or record to which they
// belong.
func (f *forms) history(key []byte, info *kvrpcpb.MvccInfo) (h history, err error) {
	h.Encoding, h.Records = string(f.out.Plain()), []mvccRecord{}
	if h.Key, err = f.out.Plain().Encode(key); err != nil {
		return h, errors.Annotate(err, "--show-as")
	}
	long := make(map[uint64][]byte)
	for _, v := range info.GetValues() {
		long[v.StartTs] = v.Value
	}
	add := func(r mvccRecord, value []byte) {
		if len(value) == 0 {
			value = long[r.StartTS]
		}
		delete(long, r.StartTS)
		r.Started = timestamp.Time(r.StartTS)
		if r.CommitTS > 0 {
			at := timestamp.Time(r.CommitTS)
			r.Committed = &at
		}
		if len(value) > 0 && err == nil {
			var shown string
			shown, err = f.out.Plain().Encode(value)
			r.Value = &shown
		}
		h.Records = append(h.Records, r)
	}
	if l := info.GetLock(); l != nil {
		started := timestamp.Time(l.StartTs)
		add(mvccRecord{Record: "lock", Type: mvccType(l.Type), StartTS: l.StartTs, Lock: &mvccLock{
			Primary: f.out.Show(l.Primary), Expires: started.Add(time.Duration(l.Ttl) * time.Millisecond),
			ForUpdateTS: l.ForUpdateTs, AsyncCommit: l.UseAsyncCommit,
		}}, l.ShortValue)
	}
	for _, w := range info.GetWrites() {
		add(mvccRecord{
			Record: "write", Type: mvccType(w.Type), StartTS: w.StartTs, CommitTS: w.CommitTs,
			RolledBack: w.HasOverlappedRollback,
		}, w.ShortValue)
	}
	for _, v := range slices.Clone(info.GetValues()) {
		if value, left := long[v.StartTs]; left {
			add(mvccRecord{Record: "value", StartTS: v.StartTs}, value)
		}
	}
	return h, errors.Annotate(err, "--show-as")
}

func historyRows(t table.Writer, h history, now time.Time) {
	head(t, "record", "began at", "committed at", "value")
	for _, r := range h.Records {
		what, committed, value := r.Type, "", ""
		switch {
		case r.Record == "value":
			what = "value without a transaction"
		case r.Lock != nil:
			what, committed = "lock\n"+r.Type, r.Lock.describe(now)
		case r.Type != "rollback":
			committed = moment(r.CommitTS, *r.Committed, now)
		}
		if r.RolledBack {
			what += "\nand a rollback"
		}
		if r.Value != nil {
			value = cut(*r.Value, longestValue)
		}
		t.AppendRow(table.Row{what, moment(r.StartTS, r.Started, now), committed, value})
	}
}

// describe returns when the lock expires, and whether its transaction uses async commit.
func (l *mvccLock) describe(now time.Time) string {
	text := "not yet; it has expired"
	if left := l.Expires.Sub(now); left > 0 {
		text = "not yet; expires in " + brief(left)
	}
	if l.AsyncCommit {
		text += "\nasync commit"
	}
	return text + "\nprimary " + l.Primary
}

// moment formats a timestamp, and below it the time that it contains.
func moment(ts uint64, at, now time.Time) string {
	at, now = at.Local(), now.Local()
	if at.YearDay() != now.YearDay() || at.Year() != now.Year() {
		return fmt.Sprintf("%d\n%s", ts, form.Time(at))
	}
	return fmt.Sprintf("%d\n%s, %s ago", ts, at.Format("15:04:05.000"), brief(max(0, now.Sub(at))))
}
