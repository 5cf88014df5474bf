package ctl

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/registration"
)

// top holds the flags of `top`.
type top struct {
	*options
	by       string
	interval time.Duration
	limit    int
	once     bool
}

// The values of --by.
const (
	byKeyspace = "keyspace"
	byName     = "name"
	byPrefix   = "prefix"
	byTag      = "tag"
)

func topCommand(opts *options) *cobra.Command {
	t := top{options: opts, interval: 2 * time.Second, limit: 16}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show who uses the cluster now: keyspaces, clients, tags or prefixes of keys, the busiest first",
		Long: `Show who uses the cluster now: keyspaces, clients, tags or prefixes of keys, the
busiest first.

On a terminal, the table is updated until Ctrl-C. Otherwise the command measures for
one --interval and ends.

A client is named by the common name in its certificate, or without TLS by its
address. Prefixes come from a sample of the latest requests; they are as long as
they can be while few of them have most of the load. Without --by, the lines are
keyspaces if the cluster has any, otherwise clients with TLS, and prefixes without.

A tag is a name that a program gives to its transactions. Each store counts at least
its 512 busiest tags.

The column "processors" is how many processors of all stores are busy with these
requests. It is an estimate: the measured time for reading, and fixed times for each
request and for each of its bytes.`,
		Example: `  shoal ctl top
  shoal ctl top --by name
  shoal ctl top --by tag
  shoal ctl top --by prefix --interval 10s --once
  shoal ctl top -o json`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error { return t.run(cmd) },
	}
	f := cmd.Flags()
	f.StringVar(&t.by, "by", "", "`what` the lines are: keyspace, name, prefix or tag")
	f.DurationVar(&t.interval, "interval", t.interval, "`time` between two updates")
	f.IntVar(&t.limit, "limit", t.limit, "`number` of lines to show")
	f.BoolVar(&t.once, "once", false, "end after the first table, also on a terminal")
	return cmd
}

func (t *top) run(cmd *cobra.Command) error {
	switch {
	case !slices.Contains([]string{"", byKeyspace, byName, byPrefix, byTag}, t.by):
		return errors.Errorf("--by is %q; it must be keyspace, name, prefix or tag", t.by)
	case t.interval < 100*time.Millisecond:
		return errors.Errorf("--interval is %v; it must be at least 100ms", t.interval)
	case t.limit < 1:
		return errors.Errorf("--limit is %d; it must be at least 1", t.limit)
	}
	pd, err := t.api()
	if err != nil {
		return err
	}
	ctx, stop := t.interruptible(cmd)
	defer stop()
	m := usageMeasurement{pd: pd, timeout: t.timeout}
	if err = t.begin(ctx, &m); err == nil {
		err = t.measure(ctx, &m, cmd.OutOrStdout())
	}
	return t.explain(ctx, err)
}

// begin chooses what the lines are, and reads the first totals.
func (t *top) begin(ctx context.Context, m *usageMeasurement) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	space, err := keySpaceOf(ctx, m.pd)
	if err != nil {
		return err
	}
	switch has := space.data == registration.KeyspaceData; {
	case t.by == byKeyspace && !has:
		return errors.New("the cluster has no keyspaces; --by name and --by prefix show who uses it")
	case t.by != "":
	case has:
		t.by = byKeyspace
	case m.pd.Security().Enabled():
		t.by = byName
	default:
		t.by = byPrefix
	}
	_, err = m.next(ctx)
	return err
}

// measure shows the usage of one interval, or on a terminal that of each until the user ends the command.
func (t *top) measure(ctx context.Context, m *usageMeasurement, out io.Writer) error {
	if isTerminal(out) && !t.once && t.output == asTable {
		return t.watch(ctx, m, out)
	}
	if !wait.Sleep(ctx, t.interval) {
		return ctx.Err()
	}
	used, err := m.next(ctx)
	if err != nil {
		return err
	}
	return t.show(out, used)
}

// watch updates the table until ctx ends.
func (t *top) watch(ctx context.Context, m *usageMeasurement, out io.Writer) error {
	fmt.Fprintf(out, "measuring for %v …", t.interval)
	defer fmt.Fprintln(out) // after the ^C of the terminal
	for wait.Sleep(ctx, t.interval) {
		used, err := m.next(ctx)
		if ctx.Err() != nil {
			break
		}
		fmt.Fprint(out, "\x1b[H\x1b[J") // clears the screen
		if err == nil {
			err = t.show(out, used)
		}
		if err != nil { // the next attempt may succeed
			fmt.Fprintln(out, form.Printable(err.Error()))
		}
	}
	return nil
}

// show prints the usage of an interval.
func (t *top) show(out io.Writer, used usageBetween) error {
	if t.by == byTag && used.hidesTags() {
		return errors.New("--by tag needs a certificate with the right admin")
	}
	lines := used.lines(t.by)
	answer := shownTop{By: t.by, Seconds: used.seconds(), Lines: lines, Silent: used.silent}
	if t.output == asJSON {
		answer.Lines = lines[:min(t.limit, len(lines))]
		return t.print(out, answer, nil)
	}
	for _, why := range used.silent {
		fmt.Fprintln(out, form.Printable(why))
	}
	if len(lines) == 0 {
		_, err := fmt.Fprintf(out, "no client has sent a request for %s\n", brief(time.Duration(answer.Seconds*float64(time.Second))))
		return err
	}
	return t.print(out, answer, func(w table.Writer) { topRows(w, t.by, lines, t.limit) })
}
