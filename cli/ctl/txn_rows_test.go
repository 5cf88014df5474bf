package ctl

import (
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// In the table long keys are cut, only a few keys are listed, and an abandoned transaction is marked.
func TestOpenTxnRows(t *testing.T) {
	began := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	old := openTxn{start: timestamp.At(began)}
	for _, key := range []string{"a", "b", "c\x00", "d"} {
		old.holds(&kvrpcpb.LockInfo{Key: []byte(key), PrimaryLock: []byte("a"), LockVersion: old.start, LockTtl: 3000})
	}
	later := openTxn{start: timestamp.At(began.Add(5 * time.Second)), waits: []*deadlock.WaitForEntry{
		{WaitForTxn: old.start, Key: []byte("b")},
	}}
	open := openTxns{now: began.Add(8 * time.Second), list: []*openTxn{&old, &later}}
	f, opts, out := forms{out: form.Auto}, options{output: asTable}, strings.Builder{}
	require.NoError(t, opts.print(&out, nil, func(t table.Writer) { f.openTxnRows(t, open) }))
	require.Equal(t, `
┌────────────────────┬────────┬───────┬────────────┬───────────┬────────────────────┐
│        TRANSACTION │ BEGAN  │ LOCKS │ KEYS       │ STATE     │ WAITS FOR          │
├────────────────────┼────────┼───────┼────────────┼───────────┼────────────────────┤
│ 496383674286080000 │ 8s ago │     4 │ a          │ abandoned │                    │
│                    │        │       │ b          │           │                    │
│                    │        │       │ c\x00      │           │                    │
│                    │        │       │ and 1 more │           │                    │
│ 496383675596800000 │ 3s ago │     0 │            │ waits     │ 496383674286080000 │
│                    │        │       │            │           │ to lock b          │
└────────────────────┴────────┴───────┴────────────┴───────────┴────────────────────┘
`, "\n"+out.String())
}
