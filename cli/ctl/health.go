package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

const (
	// reportsTimeout limits the wait for the stores' reports to a new leader of the schedulers. That leader
	// counts a store as silent after 20 seconds, so only a further failover makes the wait last this long.
	reportsTimeout = 30 * time.Second
	// reportsEvery is the interval of the checks during that wait.
	reportsEvery = 250 * time.Millisecond
)

func healthCommand(opts *options) *cobra.Command {
	var security bool
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Show in one line whether the cluster is available, and which command helps",
		Long: `Show in one line whether the cluster is available, and which command helps.

The level is well, waits (a change is delayed), risk (all requests work, but
replicas, stores, schedulers or disk space are missing) or unavailable. The exit
code is 1 if the cluster, or a part of it, is unavailable. Further lines have the
age of the last backup.

After a failover of the schedulers, the command waits until enough stores have
reported, which can take 20 seconds. It waits for at most 30 seconds, or for
--timeout if you give it. If the state is still unknown then, the exit code is 1.

With --security it goes through the security checklist for production instead, and
the exit code is 1 if an item fails.`,
		Example: `  shoal ctl health
  shoal ctl health -o json
  shoal ctl health --security
  shoal ctl health > /dev/null && echo all requests can be served`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if security {
				return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
					return opts.securityChecklist(ctx, cmd.OutOrStdout(), pd)
				})
			}
			h, err := opts.awaitHealth(cmd)
			if err != nil {
				return err
			}
			if err := opts.showHealth(cmd.OutOrStdout(), h); err != nil {
				return err
			}
			switch {
			case h.Level == api.Unavailable:
				return errors.New(h.Headline)
			case h.Unconfirmed > 0:
				return errors.Errorf("the availability of %d of %d regions is not known yet: %s", h.Unconfirmed, h.Regions,
					h.Headline)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&security, "security", false, "check TLS, grants, encryption and the other safeguards")
	return cmd
}

const (
	noLeader = "no scheduler leads"
	// electionTime is enough for the schedulers to replace a leader that has died.
	electionTime = 3 * time.Second
)

// awaitHealth repeats the check while the scheduler cannot know whether the cluster is available. An
// immediate failure would alarm scripts after each restart of a leading scheduler, although requests work.
func (o *options) awaitHealth(cmd *cobra.Command) (api.Health, error) {
	timeout := reportsTimeout
	if cmd.Flags().Changed("timeout") {
		timeout = o.timeout
	}
	ctx, stop := o.interruptible(cmd)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for first, began := true, time.Now(); ; first = false {
		h, err := o.health(cmd)
		known := h.Unconfirmed == 0 || h.Level == api.Unavailable
		electing := h.Headline == noLeader && time.Since(began) < electionTime
		if err != nil || known && !electing {
			return h, err
		}
		if first && o.output != asJSON {
			cmd.PrintErrln("waiting: " + h.Headline)
		}
		select {
		case <-ctx.Done():
			return h, nil
		case <-time.After(reportsEvery):
		}
	}
}

// health checks once.
func (o *options) health(cmd *cobra.Command) (h api.Health, err error) {
	err = o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) (err error) {
		if h, err = pd.ClusterHealth(ctx); err != nil {
			if h = o.unled(err); h.Headline == "" {
				return err
			}
		}
		return nil
	})
	return h, err
}

// unled returns the health of a cluster that no scheduler leads. The headline is empty if err has another
// cause.
func (o *options) unled(err error) api.Health {
	h := api.Health{Level: api.Unavailable, Now: time.Now().UTC()}
	var insecure *rpc.HandshakeError
	var unreachable *pdapi.UnreachableError
	var refused *pdapi.Error
	switch {
	case stderrors.As(err, &insecure): // the schedulers run
	case stderrors.As(err, &unreachable):
		h.Headline = "no scheduler answers at " + strings.Join(unreachable.Endpoints, ", ")
		h.Next = "shoal scheduler --help"
		h.Findings = []api.Finding{{
			Level: h.Level, Text: h.Headline, Do: "start the schedulers, or name the address of one that runs: `--pd host:port`",
		}}
	case stderrors.As(err, &refused) && refused.Code == http.StatusServiceUnavailable:
		h.Headline, h.Next = noLeader, "shoal ctl member"
		h.Findings = []api.Finding{{
			Level: h.Level, Text: h.Headline + ": there are no timestamps, and clients find no regions that they do not know",
			Do: "start the schedulers that do not run: more than half of them are needed. `shoal ctl member` shows them",
		}}
	}
	return h
}

func (o *options) showHealth(w io.Writer, h api.Health) error {
	if o.output == asJSON {
		return o.print(w, h, nil)
	}
	text := upperFirst(h.Headline) + ".\n" // in one line of any length, for programs that read it
	if h.Next != "" {
		text += "Next: " + o.commands("`"+h.Next+"`") + "\n"
	}
	text += standbyLine(h.Fence) + backupLines(h.Backups)
	var a account
	a.conclude(h.Findings)
	_, err := io.WriteString(w, text+o.points(h.Findings, h.Now)+o.advice(a.Do))
	return errors.Trace(err)
}

// headline prints the cluster's headline above a table if a part of the cluster is unavailable, because the
// table alone could look healthy.
func (o *options) headline(ctx context.Context, w io.Writer, pd *pdapi.Client) error {
	if o.output == asJSON {
		return nil
	}
	if h, err := pd.ClusterHealth(ctx); err == nil && h.Level == api.Unavailable {
		_, err = fmt.Fprintf(w, "%s. Next: %s\n", upperFirst(h.Headline), o.ctl("health"))
		return errors.Trace(err)
	}
	return nil
}
