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

With --security it goes through the security checklist for production instead, and
the exit code is 1 if an item fails.`,
		Example: `  shoal ctl health
  shoal ctl health -o json
  shoal ctl health --security
  shoal ctl health > /dev/null && echo all requests can be served`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				if security {
					return opts.securityChecklist(ctx, cmd.OutOrStdout(), pd)
				}
				h, err := pd.ClusterHealth(ctx)
				if err != nil {
					if h = opts.unled(err); h.Headline == "" {
						return err
					}
				}
				if err := opts.showHealth(cmd.OutOrStdout(), h); err != nil {
					return err
				}
				if h.Level == api.Unavailable {
					return errors.New(h.Headline)
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&security, "security", false, "check TLS, grants, encryption and the other safeguards")
	return cmd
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
		h.Headline, h.Next = "no scheduler leads", "shoal ctl member"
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
