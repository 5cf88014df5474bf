package ctl

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/watch"
)

// watching holds the flags of `watch`.
type watching struct {
	*options
	forms
	from, until momentFlag
	old, sorted bool
	all         bool
	chosen      keySet // --txn
	txn         bool   // the keys are known to be those of transactions
	memory      size
}

func watchCommand(opts *options) *cobra.Command {
	w := watching{options: opts, memory: 256 << 20}
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print the changes of keys as they happen",
		Long: `Print the changes of keys as they happen: of those that begin with PREFIX, or of
all. Of transactions only committed changes appear. Of raw keys all present values
appear first, and again after an interruption, because there are no old ones;
--from, --until, --old and --sorted are for transactions.

In a cluster with keyspaces, --keyspace chooses one, and --txn its transactions or
raw keys, as in "shoal ctl kv". Without --keyspace, the keys are those that belong to
no keyspace. --all-keyspaces adds the transactions of all keyspaces, whose keys then
begin with the prefixes of their keyspaces.

Without --from, the changes from now on appear. --from and --until take a time
as the command prints it, a timestamp, or how long ago, such as 10m.
At its end the command prints the --from with
which another run continues and misses nothing. Old changes are kept for the
gc.life-time of the scheduler, which is ten minutes by default.

The changes of a key appear in order. With --sorted those of all keys do, up to a
second later.

With -o json each change is one line. A line with "resolved" follows as soon as
all changes up to this timestamp have appeared: a program that saves it can
continue from there.

A bulk load is not among the changes of transactions, nor is a range that a client of
TiKV deletes. The command warns of such a gap, and the next line with "resolved" has
it in "gaps". After a gap before --until, the command fails at its end.`,
		Example: `  shoal ctl watch
  shoal ctl watch user/ --old
  shoal ctl watch user/ --from 10m -o json | program
  shoal ctl watch user/ --keyspace shop
  shoal ctl watch user/ --keyspace shop --from 10m`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              w.run,
	}
	w.flags(cmd)
	f := cmd.Flags()
	f.Var(&w.from, "from", "`time` after which changes appear")
	f.Var(&w.until, "until", "`time` up to which changes appear; then the command ends")
	f.BoolVar(&w.old, "old", false, "print the old value, too")
	f.BoolVar(&w.sorted, "sorted", false, "print the changes of all keys in the order of their commits")
	f.Var(&w.memory, "memory", "limit for the changes that are kept until they are resolved, as with --sorted")
	f.StringVar(&w.keyspace, "keyspace", "", "the `keyspace` of the keys, such as DEFAULT")
	f.BoolVar(&w.all, "all-keyspaces", false, "print the transactions of all keyspaces, too")
	cmd.MarkFlagsMutuallyExclusive("keyspace", "all-keyspaces")
	w.chosen.addFlag(f, txnFlagHelp)
	return cmd
}

func (w *watching) run(cmd *cobra.Command, args []string) error {
	prefix, err := w.parse(args)
	if err != nil {
		return err
	}
	if err := w.chooseKeys(cmd); err != nil {
		return err
	}
	if err := w.checkRaw(cmd); err != nil {
		return err
	}
	ctx, stop := w.interruptible(cmd)
	defer stop()
	o := watch.Options{
		Keyspace: w.keyspace, Txn: w.txn || w.old || w.sorted, Old: w.old, Sorted: w.sorted, Memory: int(w.memory),
		AllKeyspaces: w.all, Warn: func(text string) { cmd.PrintErrln("warning: " + text) },
	}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = w.files.CA, w.files.Cert, w.files.Key
	if len(prefix) > 0 {
		o.Prefix = prefix[0]
	}
	if o.From, err = w.timestamp(ctx, &w.from); err != nil {
		return err
	}
	until, err := w.timestamp(ctx, &w.until)
	if err != nil {
		return err
	}
	if until > 0 && until < o.From {
		return errors.Errorf("--until is %s, which is before --from", form.TimeOf(until))
	}
	opening, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	if err := w.checkCertificate(opening); err != nil {
		return err
	}
	source, err := watch.Open(opening, strings.Split(w.pd, ","), o)
	if err != nil {
		return w.explain(opening, w.advise(err))
	}
	p := changePrinter{watching: w, out: cmd.OutOrStdout(), until: until}
	err = p.printAll(ctx, source)
	if closed := source.Close(); err == nil {
		err = closed
	}
	return p.end(cmd, err)
}

// end explains how another run continues after the watcher has ended with err, which may be nil.
func (p *changePrinter) end(cmd *cobra.Command, err error) error {
	tooOld := stderrors.As(err, new(*watch.TooOldError))
	if tooOld && p.raw {
		return errors.New("the cluster was restored from a backup, or the keyspace was created again: " +
			"run the command again to get all present keys")
	}
	if p.resolved > 0 && !p.raw && !tooOld {
		cmd.PrintErrf("continue with --from %d\n", p.resolved)
	}
	if err == nil && p.incomplete {
		return errors.New("the changes up to --until have a gap, so some are missing: read the present keys with " +
			p.ctl("kv scan"))
	}
	return p.advise(err)
}

// chooseKeys sets w.txn. Outside of keyspaces, the watcher itself follows whichever keys the cluster holds.
func (w *watching) chooseKeys(cmd *cobra.Command) (err error) {
	if w.txn = w.chosen == txnKeys; w.keyspace == "" && w.chosen != rawKeys {
		return nil
	}
	ctx, cancel := w.context(cmd)
	defer cancel()
	w.txn, err = w.usesTxn(ctx, w.keyspace, w.chosen)
	return w.explain(ctx, err)
}

// checkRaw returns an error if a flag for transactions selects changes of a keyspace's raw keys.
func (w *watching) checkRaw(cmd *cobra.Command) error {
	for _, name := range []string{"from", "until", "old", "sorted"} {
		if w.keyspace != "" && !w.txn && cmd.Flags().Changed(name) {
			return errors.Errorf("--%s is for transactions, and --keyspace %s selects raw keys: add --txn for its transactions", name,
				w.keyspace)
		}
	}
	return nil
}

// timestamp returns the timestamp of a flag, or 0 if it was not given.
func (w *watching) timestamp(ctx context.Context, flag *momentFlag) (_ uint64, err error) {
	if m := flag.at(time.Now()); m.Exact || *flag == "" {
		return m.Timestamp, nil
	}
	var now uint64 // of the scheduler, whose clock may differ from this machine's
	ctx, cancel := context.WithTimeout(ctx, w.options.timeout)
	defer cancel()
	err = w.connected(ctx, txnKeys, func(c *connection) (err error) {
		now, err = c.txn.Timestamp(ctx)
		return err
	})
	return flag.at(timestamp.Time(now)).Timestamp, err
}

// advise adds advice to an error of the watcher.
func (w *watching) advise(err error) error {
	var limit *watch.LimitError
	if stderrors.As(err, &limit) {
		return errors.Errorf("%v; %s shows such transactions, and --memory raises the limit", err, w.ctl("txn list"))
	}
	var refused *watch.RefusedError
	switch {
	case !stderrors.As(err, &refused):
	case errcode.OfText(err.Error()) == errcode.Denied:
		if w.keyspace == "" && !w.all && strings.Contains(err.Error(), "keyspace") {
			return fmt.Errorf("%w; name your --keyspace, or give a prefix that begins with neither r nor x", err)
		}
	case (w.old || w.sorted) && !w.txn:
		return errors.Annotate(err, "--old and --sorted are for transactions")
	}
	var old *watch.TooOldError
	if stderrors.As(err, &old) {
		scan := "kv scan"
		if w.keyspace != "" {
			scan += " --keyspace " + w.keyspace + " --txn"
		}
		return errors.Errorf("changes since %s are not complete any more, because old values are deleted after a while, or the cluster or keyspace is newer: begin at --from %d or later, and read what you need with %s",
			form.TimeOf(old.From), old.SafePoint, w.ctl(scan))
	}
	return err
}

// changePrinter prints changes. resolved is the timestamp up to which all were printed.
type changePrinter struct {
	*watching
	out             io.Writer
	until, resolved uint64
	// gaps are printed with the next resolved timestamp.
	gaps []jsonGap
	// incomplete is set if a gap begins before until.
	incomplete bool
	// printed is the timestamp of the newest printed change. told is the last timestamp that was printed as
	// resolved, and news is set if changes were printed after that line.
	printed, told uint64
	toldAt        time.Time
	news          bool
	// raw is set once the changes are known to be those of raw keys.
	raw bool
}

// printAll writes each batch in large pieces, and completely before it waits for the next one.
func (p *changePrinter) printAll(ctx context.Context, source *watch.Watcher) error {
	buffered := bufio.NewWriterSize(p.out, 64<<10)
	p.out = buffered
	for p.until == 0 || p.resolved < p.until {
		b, err := source.Next(ctx)
		switch {
		case stderrors.Is(err, context.Canceled):
			return nil // the user ends the command
		case err != nil:
			return err
		}
		if err := cmp.Or(p.print(b), buffered.Flush()); err != nil {
			return err
		}
	}
	return nil
}

func (p *changePrinter) print(b watch.Batch) error {
	for _, r := range b.Reset {
		if err := p.printReset(r); err != nil {
			return err
		}
	}
	for i := range b.Gaps {
		p.incomplete = p.incomplete || b.Gaps[i].After < p.until
		if err := p.noteGap(&b.Gaps[i]); err != nil {
			return err
		}
	}
	for _, c := range b.Changes {
		if p.until > 0 && c.CommitTS > p.until {
			continue
		}
		if err := p.printChange(&c); err != nil {
			return err
		}
		p.printed, p.news = max(p.printed, c.CommitTS), true
	}
	if p.resolved = b.Resolved; p.until > 0 {
		p.resolved = min(b.Resolved, p.until)
	}
	return p.printResolved()
}

// jsonRange is a range of keys, and jsonGap a gap, in -o json.
type (
	jsonRange struct {
		Start *string `json:"start"`
		End   *string `json:"end"`
	}
	jsonGap struct {
		jsonRange
		After uint64 `json:"after"`
		Cause string `json:"cause"`
	}
)

func (p *changePrinter) encodeRange(r watch.Range) (shown jsonRange, err error) {
	if shown.Start, err = p.encode(r.Start); err == nil {
		shown.End, err = p.encode(r.End)
	}
	return shown, err
}

// noteGap keeps a gap for the next line with a resolved timestamp. A program of an earlier release would not
// understand a new kind of line.
func (p *changePrinter) noteGap(g *watch.Gap) error {
	if p.output != asJSON {
		return nil // the watcher has warned
	}
	keys, err := p.encodeRange(g.Range)
	p.gaps, p.news = append(p.gaps, jsonGap{keys, g.After, g.Cause}), true
	return err
}

// printReset prints the range of raw keys whose present values follow.
func (p *changePrinter) printReset(r watch.Range) error {
	p.raw = true
	if p.output != asJSON {
		_, err := fmt.Fprintf(p.out, "all present keys from '%s' to '%s':\n", p.forms.out.Show(r.Start),
			p.forms.out.Show(r.End))
		return err
	}
	keys, err := p.encodeRange(r)
	if err != nil {
		return err
	}
	return p.line(struct {
		Reset jsonRange `json:"reset"`
	}{keys})
}

// jsonChange is a line of -o json.
type jsonChange struct {
	Key      string     `json:"key"`
	Value    *string    `json:"value,omitempty"`
	Old      *string    `json:"old,omitempty"`
	Deleted  bool       `json:"deleted,omitempty"`
	StartTS  uint64     `json:"start_ts,omitempty"`
	CommitTS uint64     `json:"commit_ts,omitempty"`
	Expires  *time.Time `json:"expires,omitempty"`
}

func (p *changePrinter) printChange(c *watch.Change) error {
	if p.output == asJSON {
		line := jsonChange{Deleted: c.Deleted, StartTS: c.StartTS, CommitTS: c.CommitTS}
		var err error
		if line.Key, err = p.forms.out.Plain().Encode(c.Key); err != nil {
			return err
		}
		if !c.Expires.IsZero() {
			line.Expires = &c.Expires
		}
		if !c.Deleted {
			if line.Value, err = p.encode(c.Value); err != nil {
				return err
			}
		}
		if c.Old != nil {
			if line.Old, err = p.encode(c.Old); err != nil {
				return err
			}
		}
		return p.line(line)
	}
	at := time.Now() // raw keys have no timestamps
	if c.CommitTS > 0 {
		at = timestamp.Time(c.CommitTS)
	}
	text := form.ExactTime(at) + "  "
	if c.Deleted {
		text += "delete  " + p.forms.out.Show(c.Key)
	} else {
		text += "put     " + p.forms.out.Show(c.Key) + "  " + p.forms.out.Plain().Show(c.Value)
	}
	if c.Old != nil {
		text += "  (was " + p.forms.out.Plain().Show(c.Old) + ")"
	}
	_, err := fmt.Fprintln(p.out, text)
	return err
}

func (p *changePrinter) encode(value []byte) (*string, error) {
	text, err := p.forms.out.Plain().Encode(value)
	return &text, err
}

// resolvedEvery is how often a program learns a new timestamp while nothing changes.
const resolvedEvery = 10 * time.Second

// printResolved prints, for programs, the timestamp up to which all changes were printed: each new one until
// it has passed the printed changes, and otherwise every resolvedEvery. It must not wait for the newest
// change, because under steady writes there is always a newer one.
func (p *changePrinter) printResolved() error {
	due := p.news || p.told < p.printed || p.until > 0 && p.resolved >= p.until
	if p.output != asJSON || p.resolved <= p.told || !due && time.Since(p.toldAt) < resolvedEvery {
		return nil
	}
	gaps := p.gaps
	p.told, p.toldAt, p.news, p.gaps = p.resolved, time.Now(), false, nil
	return p.line(struct {
		Resolved uint64    `json:"resolved"`
		Gaps     []jsonGap `json:"gaps,omitempty"`
	}{p.resolved, gaps})
}

func (p *changePrinter) line(v any) error {
	enc := json.NewEncoder(p.out)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}
