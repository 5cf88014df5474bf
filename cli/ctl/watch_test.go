package ctl

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/watch"
)

// Under steady writes, each batch has a change above its resolved timestamp.
func TestWatchPrintsResolvedUnderSteadyWrites(t *testing.T) {
	var out bytes.Buffer
	w := &watching{options: &options{output: asJSON}, forms: forms{out: form.Auto}}
	p := changePrinter{watching: w, out: &out}
	printed := func(resolved uint64, changes ...watch.Change) string {
		out.Reset()
		require.NoError(t, p.print(watch.Batch{Changes: changes, Resolved: resolved}))
		return out.String()
	}
	require.Contains(t, printed(10, watch.Change{Key: []byte("a"), CommitTS: 15}), `{"resolved":10}`)
	require.Contains(t, printed(20, watch.Change{Key: []byte("a"), CommitTS: 25}), `{"resolved":20}`)
	require.Contains(t, printed(30), `{"resolved":30}`)
	require.Empty(t, printed(40), "nothing has changed")

	out.Reset()
	gap := watch.Gap{Range: watch.Range{Start: []byte("a")}, After: 40, Cause: "a bulk load"}
	require.NoError(t, p.print(watch.Batch{Gaps: []watch.Gap{gap}, Resolved: 30}))
	require.JSONEq(t, `{"resolved":50,"gaps":[{"start":"a","end":"","after":40,"cause":"a bulk load"}]}`, printed(50))
}

func TestWatchOfAPeriodFailsAfterAGap(t *testing.T) {
	cmd := &cobra.Command{}
	cmd.SetErr(io.Discard)
	for until, fails := range map[uint64]bool{0: false, 40: false, 41: true} {
		p := changePrinter{watching: &watching{options: &options{}}, out: io.Discard, until: until}
		require.NoError(t, p.print(watch.Batch{Gaps: []watch.Gap{{After: 40}}, Resolved: 50}))
		require.Equal(t, fails, p.end(cmd, nil) != nil, until)
	}
	_, err := runWith("", "watch", "--pd", scheduler(t), "--from", "471640886866608129", "--until", "471640886866608128")
	require.ErrorContains(t, err, "before --from")
}

func TestWatchWithoutAGrant(t *testing.T) {
	w := &watching{options: &options{}, old: true}
	denied := &watch.RefusedError{Reason: "permission denied: certificate 'shop' may not read the keys of all keyspaces"}
	require.Regexp(t, "^[^;]*permission denied.*name your --keyspace", w.advise(denied))
	require.NotContains(t, w.advise(denied).Error(), "for transactions")
}

func TestWatchAdvisesOnlyWhatWorksAfterARestore(t *testing.T) {
	var out bytes.Buffer
	cmd, old := &cobra.Command{}, &watch.TooOldError{From: 10, SafePoint: 20}
	cmd.SetErr(&out)
	p := changePrinter{watching: &watching{options: &options{}}, resolved: 10}
	require.ErrorContains(t, p.end(cmd, old), "--from 20")
	require.Empty(t, out.String(), "the cluster refuses --from 10")
	require.NoError(t, p.end(cmd, nil))
	require.Equal(t, "continue with --from 10\n", out.String())
	p.raw = true
	require.ErrorContains(t, p.end(cmd, old), "run the command again", "raw keys have no --from")
}

func TestRestoreAcceptsTheTimeThatWatchPrints(t *testing.T) {
	var out bytes.Buffer
	p := changePrinter{watching: &watching{options: &options{}, forms: forms{out: form.Auto}}, out: &out}
	commit := timestamp.Compose(time.Now().AddDate(0, 0, -2).UnixMilli(), 3)
	require.NoError(t, p.printChange(&watch.Change{Key: []byte("a"), CommitTS: commit}))
	printed, _, _ := strings.Cut(out.String(), "  put")
	until, err := parseUntil(printed)
	require.NoError(t, err)
	require.GreaterOrEqual(t, until.Timestamp, commit)
	require.Equal(t, timestamp.Physical(commit), timestamp.Physical(until.Timestamp))
	require.NoError(t, p.from.Set(printed))
	require.Error(t, p.from.Set(""), "an empty variable would skip changes")
}
