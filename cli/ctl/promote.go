package ctl

import (
	"fmt"
	"strconv"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// promotions holds the flags of `ctl promote`.
type promotions struct {
	*options
	placeFlags
	atLeast              uint64
	withoutBucket, quiet bool
}

func promoteCommand(opts *options) *cobra.Command {
	p := promotions{options: opts}
	cmd := &cobra.Command{
		Use:   "promote [URL]",
		Short: "Let a standby accept writes, in place of its source",
		Long: `Let a standby of "shoal ctl restore --follow" accept writes. This cannot be undone.
Make sure that no program writes to the source any more: this command does not reach it.

The command replays what the bucket still has, and prints the moment of the source's state
that the cluster then has. Later commits of the source are lost. The command fails if
the bucket is gone, silent or damaged, or if the key is wrong. If you cannot mend that,
--without-bucket keeps the state of the standby's last finished round. If the command is
interrupted, run it again.

URL replaces the one that the follower has used. For a planned switch, give --at-least the
timestamp that "shoal ctl fence" has printed at the source. Then no commit is lost.`,
		Example: `  shoal ctl promote --crypter.key-file /etc/shoal/backup.key
  shoal ctl promote --at-least 471448471777312769
  shoal ctl promote --without-bucket -o json`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: p.run,
	}
	f := cmd.Flags()
	f.Uint64Var(&p.atLeast, "at-least", 0, "wait for the source's state at this `timestamp`, and fail without it")
	f.BoolVar(&p.withoutBucket, "without-bucket", false, "do not read the bucket, and lose the commits that only it has")
	f.BoolVar(&p.quiet, "quiet", false, "show no progress")
	p.placeFlags.flags(cmd)
	return cmd
}

// shownPromotion is what -o json prints about a promotion.
type shownPromotion struct {
	backup.Promotion
	Seconds float64 `json:"seconds"`
}

func (p *promotions) run(cmd *cobra.Command, args []string) error {
	if p.withoutBucket && len(args) > 0 {
		return errors.New("--without-bucket takes no URL")
	}
	ctx, stop := p.interruptible(cmd)
	defer stop()
	defer saveMemory()()
	began := time.Now()
	reports, end := standbyReports(cmd, p.quiet)
	o := backup.PromoteOptions{AtLeast: p.atLeast, Reports: reports}
	if !p.withoutBucket {
		o.Open = func(url string) (*storage.Place, error) { return p.open(cmd, append(args, url)[0]) }
	}
	var done backup.Promotion
	err := p.withCluster(ctx, func(c *backup.Cluster) (err error) {
		done, err = backup.Promote(ctx, c, o)
		return err
	})
	end()
	if err != nil {
		return p.explain(ctx, err)
	}
	took := time.Since(began)
	for _, c := range done.Consumers {
		name := strconv.Quote(c.Name)
		if c.Keyspace != "" {
			name += " in keyspace " + strconv.Quote(c.Keyspace)
		}
		cmd.PrintErrf("warning: consumer %s cannot continue here: see \"After a restore\" in the guide to consumers\n", name)
	}
	if p.output == asJSON {
		return p.print(cmd.OutOrStdout(), shownPromotion{done, took.Seconds()}, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "promoted in %s: the cluster has the source's state of %s (%d), and accepts writes\n",
		took.Round(10*time.Millisecond), form.TimeOf(done.Moment), done.Moment)
	return err
}

// shownFence is what -o json prints about a fence.
type shownFence struct {
	Fenced bool `json:"fenced"`
	// Last is the timestamp after which no transaction commits.
	Last uint64 `json:"last_timestamp,omitempty"`
}

func fenceCommand(opts *options) *cobra.Command {
	var confirm, lift bool
	cmd := &cobra.Command{
		Use:   "fence --confirm | --lift",
		Short: "Reject all writes, before a planned switch to a standby",
		Long: `Make the cluster reject all writes, before a planned switch to its standby. Reads and
the backup service continue. Open transactions are rolled back, and no key expires.

The command prints the timestamp for "shoal ctl promote --at-least". If it is interrupted,
run it again.

--lift accepts writes again. Do not use it after the standby was promoted: both clusters
would accept writes. It also gives up a standby that has not loaded its backup yet.`,
		Example: `  shoal ctl fence --confirm
  shoal ctl fence --lift`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !confirm && !lift {
				return errors.New("this stops the writes of all programs: add --confirm. `shoal ctl health` shows whether the cluster is fenced")
			}
			return opts.changeFence(cmd, shownFence{Fenced: !lift})
		},
	}
	cmd.Flags().BoolVar(&confirm, "confirm", false, "accept that all writes fail")
	cmd.Flags().BoolVar(&lift, "lift", false, "accept writes again")
	cmd.MarkFlagsMutuallyExclusive("confirm", "lift")
	return cmd
}

func (o *options) changeFence(cmd *cobra.Command, f shownFence) error {
	ctx, stop := o.interruptible(cmd)
	defer stop()
	err := o.withCluster(ctx, func(c *backup.Cluster) (err error) {
		if !f.Fenced {
			return c.LiftFence(ctx)
		}
		f.Last, err = c.Fence(ctx)
		return err
	})
	switch {
	case err != nil:
		return o.explain(ctx, err)
	case o.output == asJSON:
		return o.print(cmd.OutOrStdout(), f, nil)
	case !f.Fenced:
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "the cluster accepts writes again")
	default:
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "the cluster rejects all writes after %s\nat the standby, run: shoal ctl promote --at-least %d\n",
			form.TimeOf(f.Last), f.Last)
	}
	return err
}
