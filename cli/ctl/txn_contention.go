package ctl

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// contentionQuery has the flags of `txn contention`.
type contentionQuery struct {
	forms
	keyspace string
	limit    uint
}

func txnContentionCommand(opts *options) *cobra.Command {
	var q contentionQuery
	cmd := &cobra.Command{
		Use:   "contention",
		Short: "Show the keys that make transactions slow",
		Long: `Show the keys at which transactions have lost the most time in the last five minutes.

A conflict makes a transaction run again or fail. A wait is a request that has
waited for another transaction at the key, or has found the key locked. The
times are those in the stores' queues, without the pauses of clients.

The conflicts of a scan count for its range, beside the key of the latest conflict.
If programs tag their transactions, the table has the most frequent tags of the
delayed transactions, and of those that have delayed them.

Each store reports its 16 worst keys every ten seconds.`,
		Example: `  shoal ctl txn contention
  shoal ctl txn contention --keyspace shop --limit 50 -o json`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				c, err := q.fetch(ctx, pd)
				if err != nil {
					return err
				}
				return opts.printContention(cmd.OutOrStdout(), c)
			})
		},
	}
	q.flags(cmd)
	cmd.Flags().StringVar(&q.keyspace, "keyspace", "", "only the keys of this `keyspace`")
	cmd.Flags().UintVar(&q.limit, "limit", 10, "at most this `number` of keys; 0 means all that the scheduler lists")
	return cmd
}

// shownContention is api.Contention with the names of keyspaces, and with keys in the form of --show-as.
type shownContention struct {
	Seconds float64        `json:"seconds"`
	Keys    []contendedKey `json:"contended"`
	// withheld is set if the scheduler has replaced the keys, because the caller is no administrator.
	withheld bool
}

type contendedKey struct {
	Keyspace string `json:"keyspace,omitempty"`
	api.ContendedKey
}

func (q *contentionQuery) fetch(ctx context.Context, pd *pdapi.Client) (shownContention, error) {
	all, err := pd.Contention(ctx)
	if err != nil {
		return shownContention{}, err
	}
	names, err := q.keyspaceNames(ctx, pd)
	if err != nil {
		return shownContention{}, err
	}
	c := shownContention{Seconds: all.Seconds, Keys: []contendedKey{}}
	for _, k := range all.Keys {
		key, err := hex.DecodeString(k.Key)
		if err != nil {
			return shownContention{}, errors.Annotate(err, "the scheduler's answer")
		}
		c.withheld = c.withheld || string(key) == "??"
		line := contendedKey{ContendedKey: k}
		line.Key = q.out.Show(key)
		if k.Range != nil {
			line.Range = &api.ContendedRange{Start: q.showBound(k.Range.Start), End: q.showBound(k.Range.End)}
		}
		if k.KeyspaceID != nil {
			line.Keyspace = names[*k.KeyspaceID]
		}
		if q.keyspace == "" || q.keyspace == line.Keyspace {
			c.Keys = append(c.Keys, line)
		}
	}
	if q.limit > 0 {
		c.Keys = c.Keys[:min(uint(len(c.Keys)), q.limit)]
	}
	return c, nil
}

// showBound converts a bound of a range from hexadecimal digits to the form of --show-as.
func (q *contentionQuery) showBound(digits string) string {
	key, _ := hex.DecodeString(digits) // the scheduler has encoded it like the key, which fetch checks
	return q.out.Show(key)
}

// keyspaceNames returns the names of the selected keyspaces by their IDs.
func (q *contentionQuery) keyspaceNames(ctx context.Context, pd *pdapi.Client) (map[uint32]string, error) {
	if q.keyspace != "" {
		k, err := pd.Keyspace(ctx, q.keyspace)
		return map[uint32]string{k.ID: k.Name}, err
	}
	all, err := pd.Keyspaces(ctx)
	names := make(map[uint32]string)
	for _, k := range all {
		names[k.ID] = k.Name
	}
	return names, err
}

func (o *options) printContention(out io.Writer, c shownContention) error {
	span := brief(time.Duration(c.Seconds) * time.Second)
	if o.output == asTable && len(c.Keys) == 0 {
		_, err := fmt.Fprintf(out, "No store has reported a conflict or a wait in the last %s.\n"+
			"If transactions are slow, %s shows who loads the stores.\n", span, o.ctl("top"))
		return err
	}
	wrapKey := func(key string) string { return key }
	if isTerminal(out) {
		wrapKey = func(key string) string { return text.WrapHard(key, contendedKeyWidth) }
	}
	err := o.print(out, c, func(t table.Writer) { contentionRows(t, c.Keys, wrapKey) })
	if err != nil || o.output != asTable {
		return err
	}
	_, err = fmt.Fprintf(out, "The counts cover the last %s. Keep the transactions on these keys short, add to a counter\n"+
		"without reading it, or spread a value over several keys. For a scanned range, scan less, or scan a snapshot.\n", span)
	if err == nil && c.withheld {
		_, err = fmt.Fprintln(out, "Keys appear as ??, and tags are omitted, unless your certificate has the right admin.")
	}
	return err
}

// contendedKeyWidth is the width at which a key wraps on a terminal. A key is never cut, because keys often
// differ only at their ends. A pipe gets it in one line, which the next command accepts.
const contendedKeyWidth = 32

func contentionRows(t table.Writer, keys []contendedKey, wrapKey func(string) string) {
	head(t, "keyspace", "key", "scanned range", "tags", "delayed by", "region>", "conflicts>", "waits>", "total wait>",
		"mean wait>")
	for _, k := range keys {
		switch {
		case k.Redacted:
			k.Key = "(hidden)"
		case k.Truncated:
			k.Key += "…"
		}
		total := time.Duration(k.WaitedSeconds * float64(time.Second))
		mean := fmt.Sprintf("%.1fms", 1000*k.WaitedSeconds/float64(max(1, k.Waits)))
		t.AppendRow(table.Row{
			k.Keyspace, wrapKey(k.Key), rangeCell(k.Range, wrapKey), tagsCell(k.Tags), tagsCell(k.WinnerTags), k.Region,
			k.Conflicts, k.Waits, brief(total), mean,
		})
	}
}

func rangeCell(r *api.ContendedRange, wrapKey func(string) string) string {
	if r == nil {
		return ""
	}
	return wrapKey("from "+cmp.Or(r.Start, "the first key")) + "\n" + wrapKey("to "+cmp.Or(r.End, "the end"))
}

// tagsCell has a line for each tag. It is empty if the scheduler has hidden the tags.
func tagsCell(tags []string) string { return strings.TrimSpace(strings.Join(tags, "\n")) }

// mentionContention names the worst key if transactions have waited there for a second or more. Most
// transactions of Shoal's own clients hold no locks, so `txn list` can be empty while they are slow.
func (o *options) mentionContention(ctx context.Context, out io.Writer, q contentionQuery) {
	pd, err := o.api()
	if err != nil {
		return
	}
	c, err := q.fetch(ctx, pd)
	if err != nil || len(c.Keys) == 0 || c.Keys[0].WaitedSeconds < 1 {
		return
	}
	where := fmt.Sprintf("for '%s'", c.Keys[0].Key)
	if c.Keys[0].Redacted {
		where = fmt.Sprintf("in region %d", c.Keys[0].Region)
	}
	fmt.Fprintf(out, "Transactions have lately waited %s: see %s.\n", where, o.ctl("txn contention"))
}
