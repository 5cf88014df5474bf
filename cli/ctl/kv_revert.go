package ctl

import (
	"context"
	stderrors "errors"
	"io"
	"os"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/term"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/revert"
)

// reverts holds the flags of `kv revert`.
type reverts struct {
	*kv
	placeFlags
	prefix                             string // as given on the command line
	to                                 momentFlag
	from                               []string
	fromCluster                        uint64
	all, dryRun, yes, allowGaps, quiet bool
}

const revertHelp = `Make the keys of transactions with a prefix what they were at an earlier time:
overwritten and deleted keys return, and newer keys are deleted.

The command reads that state from the cluster's old versions, or with --from from a
backup and its log. "shoal ctl gc keep" shows how far back the old versions reach.
It prints what differs, and asks before it writes. It needs the right admin, because
it holds gc back for about an hour after its end, also with --dry-run.

It writes only the keys that differ, in ordinary transactions. So the revert is not
atomic: programs can see a part of it. It never overwrites a key that has changed
since it began. It lists such keys at its end, and fails. Before the first write it
prints the command that undoes the revert. If it is interrupted, run it again within
an hour, and it continues.

A key gets its earlier deadline or lease back. It does not return if that deadline
has passed, or if that lease has ended. Locks are keys too, so choose a prefix without
them. The differences need space in the directory TMPDIR.`

func (k *kv) revertCommand() *cobra.Command {
	r := reverts{kv: k}
	cmd := &cobra.Command{
		Use:   "revert --prefix PREFIX --to TIME",
		Short: "Undo the changes of keys since an earlier time",
		Long:  revertHelp,
		Example: `  shoal ctl kv revert --prefix orders/ --to 5m --dry-run # only show the differences
  shoal ctl kv revert --prefix orders/ --to "2026-01-31 14:59:00" # asks before it writes
  shoal ctl kv revert --all --keyspace shop --to 2d --from s3://backups/shoal --yes # from a backup`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	f := cmd.Flags()
	f.StringVar(&r.prefix, "prefix", "", "revert the keys that begin with this `key`")
	f.BoolVar(&r.all, "all", false, "revert all keys of the --keyspace")
	f.Var(&r.to, "to", "the `time` of the wanted state: "+form.Moments)
	f.StringArrayVar(&r.from, "from", nil, "read that state from the backup at this `URL`; repeat it for incremental backups")
	f.Uint64Var(&r.fromCluster, "from-cluster", 0, "`ID` of the backup's cluster, if that is another one")
	f.BoolVar(&r.allowGaps, "allow-gaps", false, "accept a state that may lack keys, for example after the deletion of a range")
	f.BoolVar(&r.dryRun, "dry-run", false, "only show the differences")
	f.BoolVar(&r.yes, "yes", false, "do not ask")
	f.BoolVar(&r.quiet, "quiet", false, "show no progress")
	r.placeFlags.flags(cmd)
	cmd.MarkFlagsMutuallyExclusive("prefix", "all")
	return cmd
}

// checkFlags returns the selected keys, or an error for flags that do not fit together.
func (r *reverts) checkFlags(cmd *cobra.Command) (keyrange.Range, error) {
	keys, err := r.parsePrefix(r.prefix)
	switch {
	case err != nil:
		return keys, err
	case r.to == "":
		return keys, errors.New("--to is missing: give " + form.Moments)
	case r.all && r.keyspace == "":
		return keys, errors.New("--all reverts all keys of a keyspace: name it with --keyspace")
	case !r.all && len(keys.Start) == 0:
		return keys, errors.New("select the keys with --prefix, or with --all and --keyspace")
	case kvclient.IsReceipt(keys.Start):
		return keys, errors.New("the keys with this prefix are Shoal's own, and cannot be reverted")
	case r.cf != "":
		return keys, errors.New("--cf is for raw keys, which have no old versions")
	case len(r.from) == 0 && (r.fromCluster != 0 || r.keyFile != ""):
		return keys, errors.New("--from-cluster and --" + keyFileFlag + " are for the backup that --from names")
	case !r.yes && !r.dryRun && terminalOf(cmd.InOrStdin()) == nil:
		return keys, errors.New("there is no terminal on which to ask: add --dry-run to see the differences, or --yes to revert")
	}
	return keys, r.needTxn("a revert")
}

func (r *reverts) run(cmd *cobra.Command) error {
	keys, err := r.checkFlags(cmd)
	if err != nil {
		return err
	}
	ctx, stop := r.interruptible(cmd)
	defer stop()
	if len(r.from) > 0 {
		defer saveMemory()()
	}
	return r.connected(ctx, txnKeys, func(c *connection) error {
		request := api.Revert{Keyspace: r.keyspace, Prefix: keys.Start}
		source, err := r.source(ctx, cmd, c.txn, &request)
		if err != nil {
			return err
		}
		if state, ok := source.(*backup.State); ok {
			defer state.Close()
		}
		job, err := revert.Begin(ctx, c.reached, c.txn, request, source)
		if err != nil {
			return err
		}
		job.Keys = keys // a tuple selects fewer keys than its bytes do
		err = job.Hold(ctx, func(ctx context.Context) error { return r.perform(ctx, cmd, job) })
		if stderrors.Is(err, barrier.ErrGone) {
			return errors.Join(err, r.checkKept(ctx, source.Timestamp()))
		}
		if stderrors.Is(err, context.DeadlineExceeded) { // the advice about --timeout does not apply to a job
			return errors.New(err.Error())
		}
		return err
	})
}

// perform shows the differences, asks, and writes them.
func (r *reverts) perform(ctx context.Context, cmd *cobra.Command, job *revert.Job) error {
	report := r.newRevertReport(cmd, job)
	plan, err := r.plan(ctx, cmd, job)
	if err != nil {
		return errors.Annotate(err, "nothing was written")
	}
	defer plan.Close()
	report.showPlan(plan)
	if r.dryRun || plan.Keys() == 0 && !job.EndsAnother() {
		return report.end(nil)
	}
	report.say("The revert is not atomic: programs can see a part of it.")
	if !r.yes && !confirmed(cmd, "Revert "+form.Count(plan.Keys(), "key")+"?") {
		return errors.New("nothing was written")
	}
	if err := job.Announce(ctx, plan); err != nil {
		return errors.Annotate(err, "nothing was written")
	}
	report.say("This undoes it: %s", r.commandFor(job, job.Began))
	job.Progress = nil
	p := newProgress(cmd.ErrOrStderr(), "reverted", int64(plan.Keys()), r.quiet)
	outcome, err := job.Apply(ctx, plan, func(keys int) { p.add(keys, 0, p.rows+int64(keys)) })
	p.end()
	if err != nil {
		return errors.Annotatef(err, "the keys may be reverted in part: to continue, run the command again within an hour, "+
			"with --to %d", job.Source.Timestamp())
	}
	if outcome.Changed != nil {
		defer outcome.Changed.Close()
	}
	return report.end(&outcome)
}

// plan returns the differences, or an error if the source cannot be the state that the user means.
func (r *reverts) plan(ctx context.Context, cmd *cobra.Command, job *revert.Job) (plan *revert.Plan, err error) {
	p := newProgress(cmd.ErrOrStderr(), "compared", 0, r.quiet)
	defer p.end()
	job.Progress = func(rows, bytes int) { p.add(rows, int64(bytes), p.bytes+int64(bytes)) }
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.checkGaps(ctx, job) })
	group.Go(func() (err error) {
		plan, err = job.Plan(ctx, job.Began)
		return err
	})
	if err = group.Wait(); err == nil && plan.Present+plan.Wanted == 0 {
		err = errors.Errorf("no key has the prefix '%s', neither now nor at %s: check --prefix and --keyspace",
			form.Auto.Show(job.Keys.Start), form.TimeOf(job.Source.Timestamp()))
	}
	if err != nil && plan != nil {
		plan.Close()
	}
	return plan, err
}

// checkGaps returns an error if the source is the cluster's own past, and may lack keys.
func (r *reverts) checkGaps(ctx context.Context, job *revert.Job) error {
	if len(r.from) > 0 || r.allowGaps {
		return nil
	}
	g, err := job.FindGap(ctx)
	if g == nil {
		return errors.Annotate(err, "it is unknown whether the old versions are complete (--allow-gaps omits this check)")
	}
	return errors.Errorf("the old versions may lack keys, because of %s after %s. %s. --allow-gaps accepts an "+
		"incomplete state", g.Cause, form.TimeOf(job.Source.Timestamp()), r.backupAdvice(ctx))
}

// terminalOf returns the terminal that a reader is, or nil.
func terminalOf(in io.Reader) *os.File {
	if file, ok := in.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return file
	}
	return nil
}

// confirmed asks a question on the terminal. It reads in raw mode, in which Ctrl-C ends the line: the command
// catches that signal, so it would not end an ordinary read.
func confirmed(cmd *cobra.Command, question string) bool {
	in := terminalOf(cmd.InOrStdin())
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return false
	}
	defer func() { _ = term.Restore(int(in.Fd()), before) }() // the terminal may be gone
	screen := struct {
		io.Reader
		io.Writer
	}{in, cmd.ErrOrStderr()}
	answer, _ := term.NewTerminal(screen, question+" [y/N] ").ReadLine() // it is empty after an error
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}
